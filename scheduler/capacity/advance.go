package capacity

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// advanceOpenDecisions advances each open capacity decision by one step, and returns these
// decisions.
func (l *Loop) advanceOpenDecisions(ctx context.Context, view state.View, settings decision.Settings, now time.Time) ([]*metasrvpb.Decision, error) {
	open, err := capacityDecisions(decision.OpenDecisions(view))
	if err != nil {
		return nil, err
	}
	for _, d := range open { // honour a Retry-After received by a previous leader
		if at := time.UnixMilli(d.RetryAtMs); at.After(l.retryNotBefore) && at.Sub(now) <= maxRetryAfter {
			l.retryNotBefore = now.Add(at.Sub(now))
		}
	}
	for _, d := range open {
		if err := l.advanceDecision(ctx, view, settings, d, now); err != nil {
			return nil, err
		}
		if d.State != stateAdmitted {
			delete(l.retries, d.DecisionId)
		}
	}
	return open, nil
}

// advanceDecision closes d if it is complete or obsolete. Otherwise an ADMITTED decision is sent to
// the platform's webhook, and a PROPOSED decision is admitted if the policy is in "auto" mode.
func (l *Loop) advanceDecision(ctx context.Context, view state.View, settings decision.Settings, d *metasrvpb.Decision, now time.Time) error {
	begun, finished := executionProgress(view, l.lastSample.statuses, d)
	switch {
	case finished && l.platform == nil:
		return l.finishDecision(ctx, d, stateDone, "the datanodes have changed as advised", now)
	case d.State == stateRunning && now.Sub(time.UnixMilli(d.StartedAtMs)) > executionTimeout:
		return l.finishDecision(ctx, d, stateFailed, "the platform has not reported that it was executed", now)
	case !isWithdrawable(d), begun && (d.State == stateRunning || l.platform == nil):
		return nil
	}
	if why := l.withdrawReason(l.lastSample, settings, d, now); why != "" {
		return l.finishDecision(ctx, d, stateExpired, why, now)
	}
	switch {
	case d.State == stateAdmitted:
		return l.deliverToPlatform(ctx, view, settings, d, now)
	case d.State == stateProposed && l.isAutoApproved(settings) && settings.PauseReason(now) == "" && !l.lastSample.adviceBlocked:
		d.State = stateAdmitted
		return l.recordDecision(ctx, d)
	}
	return nil
}

// isAutoApproved reports whether scaling advice is sent to the platform without operator approval.
func (l *Loop) isAutoApproved(settings decision.Settings) bool {
	return settings.Mode(capacityPolicy) == modeAuto && l.platform != nil
}

// executionProgress infers from the datanodes' state whether the platform has begun and finished
// executing d. For a replacement, finished is always false, because completion can't be inferred.
func executionProgress(view state.View, statuses []heartbeat.NodeStatus, d *metasrvpb.Decision) (begun, finished bool) {
	if d.Kind == kindAdd {
		joined := d.Datanodes != 0 && clusterSize(statuses) > int(d.Datanodes)
		return joined, joined
	}
	record, err := heartbeat.Node(view, metasrv.NodeID(d.FromNodeId))
	gone := err != nil || record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED
	if d.Kind == kindReplace {
		return d.State == stateRunning && (gone || isLeaving(record)), false
	}
	return gone || isLeaving(record), gone
}

// withdrawReason returns why d must be withdrawn, or "". It doesn't check region placement; see
// whyNotRemovable.
func (l *Loop) withdrawReason(o clusterObservation, settings decision.Settings, d *metasrvpb.Decision, now time.Time) string {
	switch {
	case settings.Mode(capacityPolicy) == modeOff:
		return "the policy was turned off"
	case settings.Mode(capacityPolicy) != modeAuto && d.State != stateProposed && d.Reviewer == "":
		return "the policy only advises now, and nobody has approved the decision"
	case d.State == stateRunning && settings.PauseReason(now) != "":
		return "the scheduler was paused"
	case d.Kind == kindAdd && settings.MaxDatanodes != 0 && sumNodes(o.Nodes).count >= int(settings.MaxDatanodes):
		return "the maximum of datanodes is reached"
	case d.Kind == kindAdd && d.State != stateProposed && settings.MaxDatanodes != 0 && len(o.nodesOf(nil))+int(d.NeededNodes) > int(settings.MaxDatanodes):
		return "so many datanodes would exceed the maximum"
	case d.Kind == kindRemove && d.State != stateProposed && o.Unheard && now.Sub(l.termStart) >= l.LoadWindow():
		return "a datanode is silent"
	case !l.isStillValid(o, d, TimingOf(settings), now):
		return "the datanodes or the forecast have changed since"
	}
	return ""
}

// isStillValid reports whether d still applies. It returns true if there is too little data to
// decide.
func (l *Loop) isStillValid(o clusterObservation, d *metasrvpb.Decision, t Timing, now time.Time) bool {
	node := metasrv.NodeID(d.FromNodeId)
	switch {
	case d.Cause == causeDeadNode: // ignore the outage duration, which resets on a leader change
		return o.isMissingHeartbeats(node)
	case o.adviceBlocked, o.Unmeasured && d.Cause != causeDisks && d.Cause != causeNodeCount:
		return true
	case d.Kind == kindReplace && now.Sub(l.termStart) < replaceSlowAfter:
		return true // this term is too short to confirm the fault
	case d.Cause == causeBusyReplicas && now.Sub(l.termStart) < lastingOverload+l.LoadWindow():
		return true // this term is too short to confirm the overload
	case d.Cause == causeNodeCount && l.maxReplicas.Load() == unknownReplicationFactor:
		return true
	}
	_, ok := reevaluateAdvice(now, o.Cluster, t, d.Kind, node)
	return ok && (d.State == stateProposed || !o.asksForTooMany(d, t, now)) // each plan updates a proposal
}

// isMissingHeartbeats reports whether datanode id has stopped sending heartbeats. It returns false
// for an unregistered, draining or drained datanode.
func (o clusterObservation) isMissingHeartbeats(id metasrv.NodeID) bool {
	for _, s := range o.statuses {
		if s.ID == id {
			return !isLive(s) && !isLeaving(s.Record)
		}
	}
	return false
}
