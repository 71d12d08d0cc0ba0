package autoadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/moves"
)

// splitStartTimeout is startTimeout for a split, whose samples of keys can take minutes.
const splitStartTimeout = 30 * time.Minute

// advanceRepartitions is advanceDecisions for splits and merges.
func (l *Loop) advanceRepartitions(ctx context.Context, m *roundState) (changed bool, err error) {
	var lim *admissionLimits
	busy := m.repartitionedTables()
	for _, d := range slices.SortedFunc(maps.Values(m.splitAdvice), func(a, b *metasrvpb.Decision) int { return cmp.Compare(a.DecisionId, b.DecisionId) }) {
		if d.State == metasrvpb.DecisionState_DECISION_STATE_RUNNING {
			continue
		}
		why, err := m.obsoleteRepartitionReason(d)
		switch {
		case err != nil:
		case why != "":
			l.Tracker.ForgetKeySamples(metasrv.RegionID(d.RegionId))
			changed, err = true, l.expireDecision(ctx, d, why)
		case d.State == metasrvpb.DecisionState_DECISION_STATE_ADMITTED && m.now.Sub(l.termStart) >= l.warmUpTime():
			if lim == nil {
				if lim, err = l.currentLimits(m); err != nil {
					return changed, err
				}
			}
			var ended bool
			ended, err = l.startRepartition(ctx, m, lim, busy, d)
			changed = changed || ended
		}
		if err != nil {
			return changed, err
		}
	}
	return changed, nil
}

// obsoleteRepartitionReason returns why a split or a merge that has not started expires, or "".
func (m *roundState) obsoleteRepartitionReason(d *metasrvpb.Decision) (string, error) {
	for _, id := range []uint64{d.RegionId, cmp.Or(d.OtherRegionId, d.RegionId)} {
		if region, err := m.cluster.Region(metasrv.RegionID(id)); region == nil {
			return "the region is gone", err
		}
	}
	auto, proposed := m.Mode(splitPolicy) == metasrvpb.PolicyMode_POLICY_MODE_AUTO, d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED
	switch {
	case m.excludesTable(metasrv.RegionID(d.RegionId).Table()):
		return reasonExcluded, nil
	case proposed && auto && d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION:
		return "policy split is auto now, and decides again", nil
	case !proposed && !auto && d.Reviewer == "":
		return "policy split is not auto any more", nil
	}
	return expiryReason(d, m.now), nil
}

// repartitionExpiryReason is expiryReason for a split or a merge that no operator has approved.
func repartitionExpiryReason(d *metasrvpb.Decision, age time.Duration) string {
	switch {
	case d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED && age > splitAdviceTTL:
		return "the advice is renewed if it still holds"
	case d.State == metasrvpb.DecisionState_DECISION_STATE_ADMITTED && age > splitStartTimeout:
		return fmt.Sprintf("it could not be started within %s", splitStartTimeout)
	}
	return ""
}

// startRepartition starts an ADMITTED split or merge, and adds its table to busy. It returns false
// if d has to wait. A refusal fails d, which starts a backoff.
func (l *Loop) startRepartition(ctx context.Context, m *roundState, lim *admissionLimits, busy map[metasrv.TableID]bool, d *metasrvpb.Decision) (bool, error) {
	table := metasrv.RegionID(d.RegionId).Table()
	if why := cmp.Or(lim.waitReason(d, false), m.unavailableReason(d), splitLimitReason(busy, table)); why != "" {
		return false, l.recordWaitReason(ctx, d, why)
	}
	busy[table] = true
	err := l.moves.Execute(ctx, d)
	switch {
	case err == nil:
		l.metrics.countDecision(d.Policy, outcomeStarted)
		l.Log.Info("regions are split or merged", "decision", d.DecisionId, "region_id", d.RegionId, "reason", d.Reason)
		return true, nil
	case !moves.IsRefusal(err), errors.Is(err, metasrv.ErrProcedureConflict):
		return false, l.recordWaitReason(ctx, d, err.Error())
	}
	l.Log.Warn("a split or a merge was refused", "decision", d.DecisionId, "region_id", d.RegionId, "error", err)
	l.planner.ShortenInterval() // other regions may wait for this slot
	d.State, d.Note, d.EndedAtMs = metasrvpb.DecisionState_DECISION_STATE_FAILED, err.Error(), time.Now().UnixMilli()
	_, err = l.recordDecisions(ctx, d)
	return true, err
}
