package capacity

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// planScaling evaluates the most recent scale-out and refreshes the open decisions. It then records
// the most urgent new advice that no open decision or cooldown blocks.
func (l *Loop) planScaling(ctx context.Context, open []*metasrvpb.Decision, now time.Time) error {
	if err := l.updateMaxReplicas(ctx); err != nil {
		return err
	}
	if err := l.evaluateScaleOut(ctx, now); err != nil {
		return err
	}
	view := l.View()
	settings, err := decision.SettingsOf(view)
	if err != nil {
		return err
	}
	earlier, err := latestDecisions(view)
	if err != nil {
		return err
	}
	for _, d := range open {
		if err := l.refreshDecision(ctx, settings, d, earlier, now); err != nil {
			return err
		}
	}
	wanted := Decide(now, l.lastSample.Cluster, TimingOf(settings))
	l.heldBack = nodeLimitWarnings(now, l.lastSample.Cluster, TimingOf(settings))
	defer l.updateStatus(len(wanted))
	for _, a := range wanted {
		if !canCoexistWithOpenDecisions(a.Kind, open) || TimingOf(settings).inCooldown(now, a, earlier) {
			continue
		}
		why, err := l.reasonToWithholdAdvice(ctx, settings, &a, earlier, now)
		if err != nil {
			return err
		}
		if why != "" {
			l.heldBack = append(l.heldBack, why)
		} else if !TimingOf(settings).inCooldown(now, a, earlier) { // the limits may have left only refused pools
			return l.recordAdvice(ctx, settings, a, now)
		}
	}
	return nil
}

// refreshDecision re-evaluates the open decision d. It withdraws a node removal if the node's
// replicas can't be placed elsewhere. If d awaits approval, it updates d's forecast.
func (l *Loop) refreshDecision(ctx context.Context, settings decision.Settings, d *metasrvpb.Decision, earlier []*metasrvpb.Decision, now time.Time) error {
	node := metasrv.NodeID(d.FromNodeId)
	a, ok := reevaluateAdvice(now, l.lastSample.Cluster, TimingOf(settings), d.Kind, node)
	if !ok || !isWithdrawable(d) {
		return nil
	}
	if d.Kind == kindRemove {
		why, err := l.whyNotRemovable(ctx, settings, l.lastSample, node)
		if err != nil {
			return err
		}
		if why != "" {
			return l.finishDecision(ctx, d, stateExpired, why, now)
		}
	}
	if d.State != stateProposed {
		return nil
	}
	l.lastSample.limitGrowth(&a, settings, earlier, now)
	a.writeTo(d, now)
	return l.recordDecision(ctx, d)
}

// reasonToWithholdAdvice returns why advice must not be given, or "". It may lower the number of
// datanodes to add.
func (l *Loop) reasonToWithholdAdvice(
	ctx context.Context, settings decision.Settings, a *Advice, earlier []*metasrvpb.Decision, now time.Time,
) (string, error) {
	if a.Kind != kindRemove {
		return l.lastSample.limitGrowth(a, settings, earlier, now), nil
	}
	why, err := l.whyNotRemovable(ctx, settings, l.lastSample, a.Node)
	if why != "" {
		l.noteRefusal(a.Node, now)
	}
	return why, err
}

// recordAdvice records the advice as a new decision.
func (l *Loop) recordAdvice(ctx context.Context, settings decision.Settings, a Advice, now time.Time) error {
	d := l.lastSample.newDecision(a, now)
	if l.isAutoApproved(settings) {
		d.State = stateAdmitted
	}
	l.Log.Info("the cluster needs other datanodes", "kind", eventTypes[a.Kind], "node_id", uint64(a.Node), "reason", d.Reason)
	return l.recordDecision(ctx, d)
}

// newDecision returns the advice as a proposal.
func (o clusterObservation) newDecision(a Advice, now time.Time) *metasrvpb.Decision {
	d := &metasrvpb.Decision{Policy: capacityPolicy, Kind: a.Kind, State: stateProposed, FromNodeId: uint64(a.Node), Datanodes: uint32(clusterSize(o.statuses))}
	a.writeTo(d, now)
	return d
}

// writeTo copies the advice into d. now becomes the decision time, which is also the start of the
// forecast.
func (a Advice) writeTo(d *metasrvpb.Decision, now time.Time) {
	d.Reason, d.Cause, d.DecidedAtMs, d.Forecast, d.NeededAtMs = sanitizeText(a.reason()), a.Cause, now.UnixMilli(), a.Forecast, 0
	d.Before, d.Expected = &metasrvpb.LoadBalance{MeanUtilisation: a.Before}, &metasrvpb.LoadBalance{MeanUtilisation: a.After}
	d.NeededNodes, d.NeededPools = uint32(a.count()), a.Pools
	if !a.Needed.IsZero() {
		d.NeededAtMs = a.Needed.UnixMilli()
	}
}

// canCoexistWithOpenDecisions reports whether advice of the given kind may coexist with the open
// decisions. An addition may be urgent, so only another addition blocks it. A replacement is also
// blocked by an admitted removal. A removal is blocked by any open decision.
func canCoexistWithOpenDecisions(kind metasrvpb.DecisionKind, open []*metasrvpb.Decision) bool {
	return !slices.ContainsFunc(open, func(d *metasrvpb.Decision) bool {
		return !decision.HasEnded(d.State) && (d.Kind == kind || kind == kindRemove || kind == kindReplace && d.Kind == kindRemove && d.State != stateProposed)
	})
}
