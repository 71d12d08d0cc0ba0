package capacity

import (
	"slices"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// rejectedCooldown is the minimum wait before the same kind of advice is given again after a
// rejection or failure.
const rejectedCooldown = 6 * time.Hour

// isCooldownOver reports whether enough time has passed since the earlier decision to give advice
// of this kind. Cooldowns keep the number of datanodes from flapping.
func (t Timing) isCooldownOver(now time.Time, kind metasrvpb.DecisionKind, earlier *metasrvpb.Decision) bool {
	cooldown := time.Duration(0)
	switch earlier.State {
	case metasrvpb.DecisionState_DECISION_STATE_DONE:
		switch {
		case kind == kindAdd:
			cooldown = t.AddRest
		case kind == kindRemove && earlier.Kind != kindAdd:
			// The cluster's load history is summed over the remaining datanodes, so it understates
			// the load before the removal. Wait until that time has left the lookback period
			// t.Past.
			cooldown = max(t.RemoveRest, t.Past)
		default:
			cooldown = t.RemoveRest
		}
	case metasrvpb.DecisionState_DECISION_STATE_REJECTED, metasrvpb.DecisionState_DECISION_STATE_FAILED:
		if kind == earlier.Kind {
			cooldown = rejectedCooldown
			if kind != kindAdd {
				cooldown = max(rejectedCooldown, t.RemoveRest)
			}
		}
	}
	return now.Sub(time.UnixMilli(earlier.EndedAtMs)) >= cooldown
}

// inCooldown reports whether the advice must wait for the cooldown of any earlier decision.
// Replacing a dead datanode uses the cooldown for additions.
func (t Timing) inCooldown(now time.Time, a Advice, earlier []*metasrvpb.Decision) bool {
	return slices.ContainsFunc(earlier, func(d *metasrvpb.Decision) bool {
		if a.Cause == causeDeadNode && d.State == stateDone {
			return !t.isCooldownOver(now, kindAdd, d)
		}
		// A platform that can't supply one pool may still supply another.
		isNew := func(need *metasrvpb.PoolNeed) bool { return indexOfPool(d.NeededPools, need) < 0 }
		if d.State == stateRejected && len(d.NeededPools) > 0 && indexOfPool(d.NeededPools, nil) < 0 && slices.ContainsFunc(a.Pools, isNew) {
			return false
		}
		return (d.State == stateDone || d.State == stateRejected || d.State == stateFailed) && !t.isCooldownOver(now, a.Kind, d)
	})
}

// dropReplacedNodes removes from o.Dead the datanodes that the platform has already replaced.
func (o *clusterObservation) dropReplacedNodes(view state.View, now time.Time) error {
	if len(o.Dead) == 0 {
		return nil
	}
	earlier, err := latestDecisions(view)
	o.Dead = slices.DeleteFunc(o.Dead, func(n DeadNode) bool { return wasReplaced(n, earlier, now) })
	return err
}

// wasReplaced reports whether the platform has already replaced n, a dead datanode that is still
// registered.
func wasReplaced(n DeadNode, earlier []*metasrvpb.Decision, now time.Time) bool {
	// A replacement counts only if it happened during the node's outage. n.Silent understates the
	// outage after a metasrv leader change, so look back at least this far.
	const minLookback = 30 * 24 * time.Hour
	return slices.ContainsFunc(earlier, func(d *metasrvpb.Decision) bool {
		return d.Kind == kindReplace && d.State == stateDone && d.FromNodeId == uint64(n.ID) &&
			now.Sub(time.UnixMilli(d.EndedAtMs)) < max(n.Silent, minLookback)
	})
}
