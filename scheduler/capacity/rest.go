package capacity

import (
	"slices"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// refusedRest is how long the same kind of advice rests at least after it was rejected, or after
// the platform could not follow it.
const refusedRest = 6 * time.Hour

// rested reports whether advice of a kind may be given at now, after an earlier decision. Advice
// rests after each decision, so that datanodes don't come and go.
func (t Times) rested(now time.Time, kind metasrvpb.DecisionKind, earlier *metasrvpb.Decision) bool {
	rest := time.Duration(0)
	switch earlier.State {
	case metasrvpb.DecisionState_DECISION_STATE_DONE:
		switch {
		case kind == add:
			rest = t.AddRest
		case kind == remove && earlier.Kind != add:
			// The load of the datanode that has left is missing in the past.
			rest = max(t.RemoveRest, t.Past)
		default:
			rest = t.RemoveRest
		}
	case metasrvpb.DecisionState_DECISION_STATE_REJECTED, metasrvpb.DecisionState_DECISION_STATE_FAILED:
		if kind == earlier.Kind {
			rest = refusedRest
			if kind != add {
				rest = max(refusedRest, t.RemoveRest)
			}
		}
	}
	return now.Sub(time.UnixMilli(earlier.EndedAtMs)) >= rest
}

// resting reports whether an earlier decision ended so recently that advice has to wait. A dead
// datanode is replaced as soon as one could be added.
func (t Times) resting(now time.Time, a Advice, earlier []*metasrvpb.Decision) bool {
	return slices.ContainsFunc(earlier, func(d *metasrvpb.Decision) bool {
		if a.Cause == byDeath && d.State == done {
			return !t.rested(now, add, d)
		}
		return (d.State == done || d.State == rejected || d.State == failed) && !t.rested(now, a.Kind, d)
	})
}

// dropReplaced removes the datanodes from Dead that the platform has replaced.
func (o *observed) dropReplaced(view state.View, now time.Time) error {
	if len(o.Dead) == 0 {
		return nil
	}
	earlier, err := latest(view)
	o.Dead = slices.DeleteFunc(o.Dead, func(n DeadNode) bool { return wasReplaced(n, earlier, now) })
	return err
}

// wasReplaced reports whether the platform has replaced a dead datanode already, and has left its
// registration.
func wasReplaced(n DeadNode, earlier []*metasrvpb.Decision, now time.Time) bool {
	// A new metasrv leader knows only the silence in its own term.
	const longestSilence = 30 * 24 * time.Hour
	return slices.ContainsFunc(earlier, func(d *metasrvpb.Decision) bool {
		return d.Kind == replace && d.State == done && d.FromNodeId == uint64(n.ID) &&
			now.Sub(time.UnixMilli(d.EndedAtMs)) < max(n.Silent, longestSilence)
	})
}
