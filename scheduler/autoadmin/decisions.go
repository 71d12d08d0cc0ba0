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
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// adviceTTL is how long a proposed decision waits for approval before it expires. It matches
	// the two-hour forecast on which the decision is based.
	adviceTTL = 2 * time.Hour
	// splitAdviceTTL is the time after which a recommendation to split a region expires.
	splitAdviceTTL = 24 * time.Hour
	// minRetryBackoff is how long a region is left alone after a failed move or leader transfer.
	// The backoff doubles with each consecutive failure, up to maxRetryBackoff.
	minRetryBackoff = time.Hour
	maxRetryBackoff = 7 * 24 * time.Hour
	// rejectionBackoff is how long a region is left alone after an operator has rejected or
	// cancelled its change. It also applies to rejected split recommendations.
	rejectionBackoff = 24 * time.Hour
	// startTimeout is the time after which an automatically admitted decision expires if its
	// procedure has not started.
	startTimeout = 5 * time.Minute
	// approvalTTL is the time after which an approved decision expires if time windows or rate
	// limits keep it from starting.
	approvalTTL = 8 * 24 * time.Hour
)

// Reasons for temporarily excluding a node from balancing. They delay an approved decision but
// don't expire it.
const (
	reasonNotLive  = "is not live"
	reasonFailing  = "lately could not do what it was told"
	reasonFlapping = "has come back several times lately"
	reasonUnsteady = "has just come back from an outage"
	reasonZoneLink = "is in a zone that has lately lost its link to another zone"
)

// advanceDecisions starts approved decisions and expires old ones. It reports whether any decision
// changed. It does nothing at the start of a term, until heartbeats have had time to arrive.
func (l *Loop) advanceDecisions(ctx context.Context, m *roundState) (changed bool, err error) {
	if m.now.Sub(l.termStart) < startupDelay {
		return false, nil
	}
	var lim *admissionLimits
	oldest := func(a, b *metasrvpb.Decision) int { return cmp.Compare(a.DecisionId, b.DecisionId) }
	for _, d := range slices.SortedFunc(maps.Values(m.open), oldest) {
		if m.now.Sub(l.termStart) < l.warmUpTime() && !l.unstartedDecisions[d.DecisionId] {
			continue
		}
		if why := expiryReason(d, m.now); why != "" {
			if err := l.expireDecision(ctx, d, why); err != nil {
				return true, err
			}
			changed = true
			continue
		}
		if d.State != metasrvpb.DecisionState_DECISION_STATE_ADMITTED || d.Reviewer == "" && !l.unstartedDecisions[d.DecisionId] {
			continue
		}
		if lim == nil {
			if lim, err = l.currentLimits(m); err != nil {
				return changed, err
			}
		}
		executed, err := l.executeDecision(ctx, m, lim, d)
		if changed = changed || executed; err != nil {
			return changed, err
		}
	}
	if !changed { // or else m lacks the new procedures
		if changed, err = l.advanceRepartitions(ctx, m); err != nil {
			return changed, err
		}
	}
	for id := range l.unstartedDecisions {
		if d, err := decision.Get(m.view, id); err != nil || d.State != metasrvpb.DecisionState_DECISION_STATE_ADMITTED {
			delete(l.unstartedDecisions, id)
		}
	}
	return changed, nil
}

// expiryReason returns why d is too old to be executed, or "" if it has not expired.
func expiryReason(d *metasrvpb.Decision, now time.Time) string {
	age := now.Sub(time.UnixMilli(d.DecidedAtMs)).Abs() // Abs tolerates clock skew
	switch {
	case isRepartition(d) && d.Reviewer == "":
		return repartitionExpiryReason(d, age)
	case d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED && age > adviceTTL:
		return fmt.Sprintf("nobody has approved it within %s, and the load has changed since", adviceTTL)
	case d.State != metasrvpb.DecisionState_DECISION_STATE_ADMITTED:
		return ""
	case d.Reviewer == "" && age > startTimeout:
		return fmt.Sprintf("it could not be started within %s, or the metasrv leader changed before that", startTimeout)
	case age > approvalTTL:
		return fmt.Sprintf("the limits have not allowed it for %s", approvalTTL)
	}
	return ""
}

// executeDecision starts d if the limits allow it and its datanodes are available. It expires d if
// the cluster has changed so that d is obsolete. It returns false if d has to wait.
func (l *Loop) executeDecision(ctx context.Context, m *roundState, lim *admissionLimits, d *metasrvpb.Decision) (changed bool, err error) {
	if why := cmp.Or(lim.waitReason(d, isUrgent(d)), m.unavailableReason(d)); why != "" {
		return false, l.recordWaitReason(ctx, d, why)
	}
	region, err := m.cluster.Region(metasrv.RegionID(d.RegionId))
	if err != nil {
		return false, err
	}
	if why := m.obsoleteReason(region, d); why != "" {
		return true, l.expireDecision(ctx, d, why)
	}
	if err = l.startDecision(ctx, d); errors.Is(err, moves.ErrCopyLimitReached) {
		return false, l.recordWaitReason(ctx, d, err.Error())
	}
	return true, err
}

// recordWaitReason persists the reason for d's delay in d.Note.
func (l *Loop) recordWaitReason(ctx context.Context, d *metasrvpb.Decision, why string) error {
	if d.Note == why {
		return nil
	}
	d.Note = why
	_, err := l.recordDecisions(ctx, d)
	return err
}

// unavailableReason returns why the source or target node of d is temporarily unavailable, or "".
func (m *roundState) unavailableReason(d *metasrvpb.Decision) string {
	for _, node := range []uint64{d.FromNodeId, d.ToNodeId} {
		switch why := m.exclusionReasons[metasrv.NodeID(node)]; why {
		case reasonNotLive, reasonFailing, reasonFlapping, reasonUnsteady, reasonZoneLink:
			return fmt.Sprintf("node %d %s", node, why)
		}
	}
	return ""
}

// obsoleteReason returns why d is obsolete, or "" if it still applies. region is nil if the region
// was dropped. Further checks run when the procedure starts.
func (m *roundState) obsoleteReason(region *storagepb.RegionRecord, d *metasrvpb.Decision) string {
	if region == nil {
		return "the region is gone"
	}
	if m.excludesTable(metasrv.RegionID(d.RegionId).Table()) {
		return reasonExcluded
	}
	if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER && observed.LeaderNode(region) != metasrv.NodeID(d.FromNodeId) {
		return fmt.Sprintf("node %d doesn't lead the region any more", d.FromNodeId)
	}
	for _, node := range []uint64{d.FromNodeId, d.ToNodeId} {
		if why := m.exclusionReasons[metasrv.NodeID(node)]; why != "" {
			return fmt.Sprintf("node %d %s", node, why)
		}
	}
	if d.Policy != metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE {
		return ""
	}
	before := d.GetBefore()
	from, to := m.utilisation(d.FromNodeId), m.utilisation(d.ToNodeId)
	if before.GetFromUtilisation() > before.GetToUtilisation() && from > 0 && from <= to {
		return fmt.Sprintf("node %d is used less than node %d now: %.0f %% and %.0f %%", d.FromNodeId, d.ToNodeId, 100*from, 100*to)
	}
	return ""
}

const reasonExcluded = "its table is excluded from moves"

func (m *roundState) excludesTable(id metasrv.TableID) bool {
	table, err := catalog.GetStoredTable(m.view, id)
	return err == nil && m.Excludes(table.Name)
}

func (m *roundState) utilisation(node uint64) float64 {
	for _, n := range m.nodes {
		if n.ID == node {
			return n.Utilisation
		}
	}
	return 0
}

// currentLimits builds the admission limits for this round from the replicated state.
func (l *Loop) currentLimits(m *roundState) (*admissionLimits, error) {
	budget, err := l.moves.CopyBudget(m.cluster, m.procedures)
	if err != nil {
		return nil, err
	}
	lim, err := l.buildLimits(m, budget, decision.Latest(m.view, decision.Filter{}, 0))
	if err != nil {
		return nil, err
	}
	lim.isUnopened = func(id metasrv.RegionID, node uint64) bool {
		region, _ := m.cluster.Region(id) // an error resurfaces when the procedure starts
		replica := observed.ReplicaOn(region, node)
		return replica != nil && !l.Tracker.HasReplica(metasrv.NodeID(node), id, metasrv.ReplicaID(replica.ReplicaId))
	}
	return lim, nil
}
