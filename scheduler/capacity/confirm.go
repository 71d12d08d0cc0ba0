package capacity

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// Confirm checks that the scaling decision d is still valid, just before the platform executes it.
// If d is obsolete, Confirm withdraws it and returns true; the caller must then reread the
// decision. Confirm returns ErrDecisionNotAdmitted if d has to wait. It is safe for concurrent use.
func (l *Loop) Confirm(ctx context.Context, d *metasrvpb.Decision) (withdrawn bool, err error) {
	if d.Policy != capacityPolicy || d.State == stateProposed || !isWithdrawable(d) {
		return false, nil
	}
	now, view := time.Now(), l.View()
	settings, err := decision.SettingsOf(view)
	if err != nil {
		return false, err
	}
	v, err := l.revalidate(ctx, view, settings, d, now)
	switch {
	case err != nil || v == revalidationResult{}:
		return false, err
	case v.withdrawReason == "" && d.State == stateAdmitted:
		return false, metasrv.ErrDecisionNotAdmitted.With("decision %d must not be executed yet: %s", d.DecisionId, v.delayReason)
	case v.withdrawReason == "":
		// A delivered event is not sent again, so a delayed decision would be stuck. Withdraw it
		// instead; the next plan issues the advice again.
		v.withdrawReason = "it could not begin: " + v.delayReason
	}
	return true, l.finishDecision(ctx, d, stateExpired, v.withdrawReason, now)
}

// revalidationResult is the result of revalidating a decision. The zero value means that it may be
// executed now.
type revalidationResult struct {
	// withdrawReason is why the decision must be withdrawn. delayReason is why it has to wait.
	withdrawReason, delayReason string
}

// revalidate checks whether d may still be executed, given the current state of the datanodes. For
// a node removal, it also scans all routes.
func (l *Loop) revalidate(ctx context.Context, view state.View, settings decision.Settings, d *metasrvpb.Decision, now time.Time) (v revalidationResult, err error) {
	statuses, err := l.Tracker.Nodes(view, now)
	if err != nil {
		return v, err
	}
	o := l.buildObservation(now, TimingOf(settings), statuses)
	if err := l.addSizingConstraints(ctx, view, settings, &o, now); err != nil {
		return v, err
	}
	v = revalidationResult{withdrawReason: l.withdrawReason(o, settings, d, now), delayReason: l.delayReason(view, o, settings, d, now)}
	if v == (revalidationResult{}) && d.Kind == kindRemove {
		v.withdrawReason, err = l.whyNotRemovable(ctx, settings, o, metasrv.NodeID(d.FromNodeId))
	}
	return v, err
}

// delayReason returns why d can't start now, or "".
func (l *Loop) delayReason(view state.View, o clusterObservation, settings decision.Settings, d *metasrvpb.Decision, now time.Time) string {
	switch {
	case settings.PauseReason(now) != "":
		return settings.PauseReason(now)
	case l.HaltReason(view) != "":
		return l.HaltReason(view)
	case d.Kind != kindAdd && d.Cause != causeDeadNode && settings.TimeUntilNextWindow(now) > 0:
		return "it waits for a time window"
	case d.Kind == kindRemove:
		return o.unusableReason
	}
	return ""
}
