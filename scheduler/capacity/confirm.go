package capacity

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// Confirm revalidates d against the current datanodes, regions and settings just before the
// platform accepts it. If d is obsolete, Confirm withdraws it and returns true, and the caller must
// reread the decision. It returns ErrDecisionNotAdmitted if d has to wait. It is safe for
// concurrent use.
func (l *Loop) Confirm(ctx context.Context, d *metasrvpb.Decision) (withdrawn bool, err error) {
	if d.Policy != policy || d.State == proposed || !withdrawable(d) {
		return false, nil
	}
	now, view := time.Now(), l.View()
	set, err := decision.SettingsOf(view)
	if err != nil {
		return false, err
	}
	v, err := l.check(ctx, view, set, d, now)
	switch {
	case err != nil || v == checkResult{}:
		return false, err
	case v.objection == "" && d.State == admitted:
		return false, metasrv.ErrDecisionNotAdmitted.With("decision %d must not be executed yet: %s", d.DecisionId, v.delay)
	case v.objection == "":
		// Withdraw rather than delay, because the platform already has the event and won't retry.
		// The next plan issues the advice again.
		v.objection = "it could not begin: " + v.delay
	}
	return true, l.end(ctx, d, expired, v.objection, now)
}

// checkResult is the result of revalidating a decision. The zero value means that it may be
// executed now.
type checkResult struct {
	// withdrawReason is why the decision must be withdrawn. delayReason is why it has to wait.
	objection, delay string
}

// check revalidates d against the current state of the datanodes. For a node removal, it also scans
// all routes.
func (l *Loop) check(ctx context.Context, view state.View, set decision.Settings, d *metasrvpb.Decision, now time.Time) (v checkResult, err error) {
	statuses, err := l.Tracker.Nodes(view, now)
	if err != nil {
		return v, err
	}
	o := l.assess(now, TimesOf(set), statuses)
	if err := l.addRequirements(ctx, view, set, &o, now); err != nil {
		return v, err
	}
	v = checkResult{objection: l.withdrawReason(o, set, d, now), delay: l.delayReason(view, o, set, d, now)}
	if v == (checkResult{}) && d.Kind == remove {
		v.objection, err = l.whyNeeded(ctx, set, o, metasrv.NodeID(d.FromNodeId))
	}
	return v, err
}

// delayReason returns why d can't start now, or "".
func (l *Loop) delayReason(view state.View, o observation, set decision.Settings, d *metasrvpb.Decision, now time.Time) string {
	switch {
	case set.Paused(now) != "":
		return set.Paused(now)
	case l.Paused(view) != "":
		return l.Paused(view)
	case d.Kind != add && d.Cause != byDeath && set.OpensIn(now) > 0:
		return "it waits for a time window"
	case d.Kind == remove:
		return o.unknown
	}
	return ""
}
