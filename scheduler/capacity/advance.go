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

// advanceAll advances each open capacity decision by one step, and returns these decisions.
func (l *Loop) advanceAll(ctx context.Context, view state.View, set decision.Settings, now time.Time) ([]*metasrvpb.Decision, error) {
	open, err := ownDecisions(decision.Open(view))
	if err != nil {
		return nil, err
	}
	for _, d := range open { // honour a Retry-After received by a previous leader
		if at := time.UnixMilli(d.RetryAtMs); at.After(l.retryNotBefore) && at.Sub(now) <= maxRetryAfter {
			l.retryNotBefore = now.Add(at.Sub(now))
		}
	}
	for _, d := range open {
		if err := l.advance(ctx, view, set, d, now); err != nil {
			return nil, err
		}
		if d.State != admitted {
			delete(l.attempts, d.DecisionId)
		}
	}
	return open, nil
}

// advance closes d if it is complete or obsolete. Otherwise it admits d in mode auto, or delivers
// an admitted d to the platform's webhook.
func (l *Loop) advance(ctx context.Context, view state.View, set decision.Settings, d *metasrvpb.Decision, now time.Time) error {
	begun, finished := progress(view, l.lastSample.statuses, d)
	switch {
	case finished && l.platform == nil:
		return l.end(ctx, d, done, "the datanodes have changed as advised", now)
	case d.State == running && now.Sub(time.UnixMilli(d.StartedAtMs)) > executionTimeout:
		return l.end(ctx, d, failed, "the platform has not reported that it was executed", now)
	case !withdrawable(d), begun && (d.State == running || l.platform == nil):
		return nil
	}
	if why := l.withdrawReason(l.lastSample, set, d, now); why != "" {
		return l.end(ctx, d, expired, why, now)
	}
	switch {
	case d.State == admitted:
		return l.deliver(ctx, view, set, d, now)
	case d.State == proposed && l.autoAdmits(set) && set.Paused(now) == "" && !l.lastSample.unsettled:
		d.State = admitted
		return l.record(ctx, d)
	}
	return nil
}

// autoAdmits reports whether scaling advice is sent to the platform without operator approval.
func (l *Loop) autoAdmits(set decision.Settings) bool {
	return set.Mode(policy) == auto && l.platform != nil
}

// progress infers from the datanodes' state whether the platform has begun and finished executing
// d. For a replacement, finished is always false, because completion can't be inferred.
func progress(view state.View, statuses []heartbeat.NodeStatus, d *metasrvpb.Decision) (begun, finished bool) {
	if d.Kind == add {
		joined := d.Datanodes != 0 && clusterSize(statuses) > int(d.Datanodes)
		return joined, joined
	}
	record, err := heartbeat.Node(view, metasrv.NodeID(d.FromNodeId))
	gone := err != nil || record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED
	if d.Kind == replace {
		return d.State == running && (gone || isLeaving(record)), false
	}
	return gone || isLeaving(record), gone
}

// withdrawReason returns why d must be withdrawn, or "". It doesn't check region placement; see
// whyNeeded.
func (l *Loop) withdrawReason(o observation, set decision.Settings, d *metasrvpb.Decision, now time.Time) string {
	switch {
	case set.Mode(policy) == off:
		return "the policy was turned off"
	case set.Mode(policy) != auto && d.State != proposed && d.Reviewer == "":
		return "the policy only advises now, and nobody has approved the decision"
	case d.State == running && set.Paused(now) != "":
		return "the scheduler was paused"
	case d.Kind == add && set.MaxDatanodes != 0 && sum(o.Nodes).count >= int(set.MaxDatanodes):
		return "the maximum of datanodes is reached"
	case d.Kind == remove && d.State != proposed && o.Unheard && now.Sub(l.termStart) >= l.LoadWindow():
		return "a datanode is silent"
	case !l.stillValid(o, d, TimesOf(set), now):
		return "the datanodes or the forecast have changed since"
	}
	return ""
}

// stillValid reports whether d still applies. It returns true if there is too little data to
// decide.
func (l *Loop) stillValid(o observation, d *metasrvpb.Decision, t Times, now time.Time) bool {
	node := metasrv.NodeID(d.FromNodeId)
	switch {
	case d.Cause == byDeath: // ignore the outage duration, which resets on a leader change
		return o.isSilent(node)
	case o.unsettled, o.Unmeasured && d.Cause != byDisks && d.Cause != byNumber:
		return true
	case d.Kind == replace && now.Sub(l.termStart) < replaceSlowAfter:
		return true // this term is too short to confirm the fault
	case d.Cause == byNumber && l.replicas.Load() == unknownReplicas:
		return true
	}
	_, ok := reevaluate(now, o.Cluster, t, d.Kind, node)
	return ok
}

// isSilent reports whether a datanode is registered, not drained, and not live.
func (o observation) isSilent(id metasrv.NodeID) bool {
	for _, s := range o.statuses {
		if s.ID == id {
			return !isLive(s) && !isLeaving(s.Record)
		}
	}
	return false
}
