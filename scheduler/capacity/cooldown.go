package capacity

import (
	"slices"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// rejectedCooldown is the minimum cooldown for a kind of advice after it was rejected or has
// failed.
const rejectedCooldown = 6 * time.Hour

// cooldownOver reports whether advice of a kind may be given at now, after an earlier decision.
// Each decision has a cooldown, so that the number of datanodes doesn't flap.
func (t Times) cooldownOver(now time.Time, kind metasrvpb.DecisionKind, earlier *metasrvpb.Decision) bool {
	cooldown := time.Duration(0)
	switch earlier.State {
	case metasrvpb.DecisionState_DECISION_STATE_DONE:
		switch {
		case kind == add:
			cooldown = t.AddRest
		case kind == remove && earlier.Kind != add:
			// The load history lacks the load of the datanode that has left.
			cooldown = max(t.RemoveRest, t.Past)
		default:
			cooldown = t.RemoveRest
		}
	case metasrvpb.DecisionState_DECISION_STATE_REJECTED, metasrvpb.DecisionState_DECISION_STATE_FAILED:
		if kind == earlier.Kind {
			cooldown = rejectedCooldown
			if kind != add {
				cooldown = max(rejectedCooldown, t.RemoveRest)
			}
		}
	}
	return now.Sub(time.UnixMilli(earlier.EndedAtMs)) >= cooldown
}

// inCooldown reports whether an earlier decision ended so recently that advice has to wait.
// Replacing a dead datanode has the same cooldown as adding one.
func (t Times) inCooldown(now time.Time, a Advice, earlier []*metasrvpb.Decision) bool {
	return slices.ContainsFunc(earlier, func(d *metasrvpb.Decision) bool {
		if a.Cause == byDeath && d.State == done {
			return !t.cooldownOver(now, add, d)
		}
		return (d.State == done || d.State == rejected || d.State == failed) && !t.cooldownOver(now, a.Kind, d)
	})
}

// dropReplaced removes the datanodes from Dead that the platform has replaced.
func (o *observation) dropReplaced(view state.View, now time.Time) error {
	if len(o.Dead) == 0 {
		return nil
	}
	earlier, err := latestDecisions(view)
	o.Dead = slices.DeleteFunc(o.Dead, func(n DeadNode) bool { return wasReplaced(n, earlier, now) })
	return err
}

// wasReplaced reports whether the platform has replaced a dead datanode already, although it is
// still registered.
func wasReplaced(n DeadNode, earlier []*metasrvpb.Decision, now time.Time) bool {
	// A new metasrv leader knows only the silence in its own term.
	const maxSilence = 30 * 24 * time.Hour
	return slices.ContainsFunc(earlier, func(d *metasrvpb.Decision) bool {
		return d.Kind == replace && d.State == done && d.FromNodeId == uint64(n.ID) &&
			now.Sub(time.UnixMilli(d.EndedAtMs)) < max(n.Silent, maxSilence)
	})
}
