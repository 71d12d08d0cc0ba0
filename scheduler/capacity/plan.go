package capacity

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// plan evaluates the most recent scale-out and refreshes the open decisions. It then records the
// most urgent new advice that no open decision or cooldown blocks.
func (l *Loop) plan(ctx context.Context, open []*metasrvpb.Decision, now time.Time) error {
	if err := l.countReplicas(ctx); err != nil {
		return err
	}
	if err := l.evaluateGrowth(ctx, now); err != nil {
		return err
	}
	view := l.View()
	set, err := decision.SettingsOf(view)
	if err != nil {
		return err
	}
	for _, d := range open {
		if err := l.update(ctx, set, d, now); err != nil {
			return err
		}
	}
	earlier, err := latestDecisions(view)
	if err != nil {
		return err
	}
	wanted := Decide(now, l.lastSample.Cluster, TimesOf(set))
	l.heldBack = atMaximum(now, l.lastSample.Cluster, TimesOf(set))
	defer l.updateStatus(len(wanted))
	for _, a := range wanted {
		if !compatibleWithOpen(a.Kind, open) || TimesOf(set).inCooldown(now, a, earlier) {
			continue
		}
		why, err := l.withholdReason(ctx, set, a, earlier, now)
		if err != nil {
			return err
		}
		if why == "" {
			return l.advise(ctx, set, a, now)
		}
		l.heldBack = append(l.heldBack, why)
	}
	return nil
}

// update refreshes the open decision d. It withdraws a removal that replica placement has made
// impossible. If d awaits approval, it updates d's forecast.
func (l *Loop) update(ctx context.Context, set decision.Settings, d *metasrvpb.Decision, now time.Time) error {
	node := metasrv.NodeID(d.FromNodeId)
	a, ok := reevaluate(now, l.lastSample.Cluster, TimesOf(set), d.Kind, node)
	if !ok || !withdrawable(d) {
		return nil
	}
	if d.Kind == remove {
		why, err := l.whyNeeded(ctx, set, l.lastSample, node)
		if err != nil {
			return err
		}
		if why != "" {
			return l.end(ctx, d, expired, why, now)
		}
	}
	if d.State != proposed {
		return nil
	}
	a.writeTo(d, now)
	return l.record(ctx, d)
}

// withholdReason returns why advice must not be given, or "".
func (l *Loop) withholdReason(ctx context.Context, set decision.Settings, a Advice, earlier []*metasrvpb.Decision, now time.Time) (string, error) {
	count := sum(l.lastSample.Nodes).count
	switch {
	case a.Kind == remove:
		return l.whyNeeded(ctx, set, l.lastSample, a.Node)
	case a.Kind == add && set.Mode(policy) == auto && set.MaxDatanodes == 0 && count >= int(set.MinDatanodes) && hasDoubled(count, earlier, now):
		return fmt.Sprintf("the number of datanodes has doubled within a day, to %d; to allow more: %s", count, raiseMaximumCommand), nil
	}
	return "", nil
}

// advise records the advice as a new decision.
func (l *Loop) advise(ctx context.Context, set decision.Settings, a Advice, now time.Time) error {
	d := &metasrvpb.Decision{
		Policy: policy, Kind: a.Kind, State: proposed, FromNodeId: uint64(a.Node),
		Datanodes: uint32(clusterSize(l.lastSample.statuses)),
	}
	a.writeTo(d, now)
	if l.autoAdmits(set) {
		d.State = admitted
	}
	l.Log.Info("the cluster needs other datanodes", "kind", eventTypes[a.Kind], "node_id", uint64(a.Node), "reason", a.Why)
	return l.record(ctx, d)
}

// writeTo copies the advice into d. now becomes the decision time, which is also the start of the
// forecast.
func (a Advice) writeTo(d *metasrvpb.Decision, now time.Time) {
	d.Reason, d.Cause, d.DecidedAtMs, d.Forecast, d.NeededAtMs = sanitizeText(a.Why), a.Cause, now.UnixMilli(), a.Forecast, 0
	d.Before, d.Expected = &metasrvpb.LoadBalance{MeanUtilisation: a.Before}, &metasrvpb.LoadBalance{MeanUtilisation: a.After}
	if !a.Needed.IsZero() {
		d.NeededAtMs = a.Needed.UnixMilli()
	}
}

// compatibleWithOpen reports whether advice of the given kind may coexist with the open decisions.
// An addition may be urgent, so only another addition blocks it. A replacement is also blocked by
// an admitted removal. A removal is blocked by any open decision.
func compatibleWithOpen(kind metasrvpb.DecisionKind, open []*metasrvpb.Decision) bool {
	return !slices.ContainsFunc(open, func(d *metasrvpb.Decision) bool {
		return !decision.HasEnded(d.State) && (d.Kind == kind || kind == remove || kind == replace && d.Kind == remove && d.State != proposed)
	})
}
