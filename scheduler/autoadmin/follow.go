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
	// adviceFor is how long a decision waits for a review. Its forecasts are for two hours.
	adviceFor = 2 * time.Hour
	// splitAdviceFor is the same for advice to split a region.
	splitAdviceFor = 24 * time.Hour
	// retryAfter is how long a region stays after a decision about it has failed. The time doubles
	// with each further failure in a row, up to longestRetry.
	retryAfter   = time.Hour
	longestRetry = 7 * 24 * time.Hour
	// rejectedFor is how long a region stays after a person has rejected or cancelled its change.
	// Advice to split a region isn't repeated for the same time.
	rejectedFor = 24 * time.Hour
	// startWithin is how long a decision without a review may wait for its procedure.
	startWithin = 5 * time.Minute
	// approvedFor is how long an approved decision waits for its time window or for the limits.
	approvedFor = 8 * 24 * time.Hour
)

// Reasons to leave a node alone that may soon be gone. An approved decision waits for that.
const (
	notLive  = "is not live"
	unable   = "lately could not do what it was told"
	flapping = "has come back several times lately"
)

// follow starts approved decisions, and ends decisions that have waited too long. It reports
// whether it has started or ended any. A new metasrv leader does neither, because it first has to
// hear the datanodes.
func (l *Loop) follow(ctx context.Context, m *moment) (changed bool, err error) {
	if m.now.Sub(l.began) < hearFor {
		return false, nil
	}
	var lim *limits
	oldest := func(a, b *metasrvpb.Decision) int { return cmp.Compare(a.DecisionId, b.DecisionId) }
	for _, d := range slices.SortedFunc(maps.Values(m.open), oldest) {
		if m.now.Sub(l.began) < l.settleFor() && !l.unstarted[d.DecisionId] {
			continue
		}
		if why := outlived(d, m.now); why != "" {
			if err := l.end(ctx, d, why); err != nil {
				return true, err
			}
			changed = true
			continue
		}
		if d.State != metasrvpb.DecisionState_DECISION_STATE_ADMITTED || d.Reviewer == "" && !l.unstarted[d.DecisionId] {
			continue
		}
		if lim == nil {
			if lim, err = l.presentLimits(m); err != nil {
				return changed, err
			}
		}
		executed, err := l.execute(ctx, m, lim, d)
		if changed = changed || executed; err != nil {
			return changed, err
		}
	}
	for _, d := range m.advice {
		if why := outlived(d, m.now); why != "" {
			if err := l.end(ctx, d, why); err != nil {
				return true, err
			}
			changed = true
		}
	}
	for id := range l.unstarted {
		if d, err := decision.Get(m.view, id); err != nil || d.State != metasrvpb.DecisionState_DECISION_STATE_ADMITTED {
			delete(l.unstarted, id)
		}
	}
	return changed, nil
}

// outlived returns why a decision is too old to be executed, or "".
func outlived(d *metasrvpb.Decision, now time.Time) string {
	age := now.Sub(time.UnixMilli(d.DecidedAtMs)).Abs() // a clock may have been ahead
	switch {
	case d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION && age > splitAdviceFor:
		return "the advice is renewed if it still holds"
	case d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION:
		return ""
	case d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED && age > adviceFor:
		return fmt.Sprintf("nobody has approved it within %s, and the load has changed since", adviceFor)
	case d.State != metasrvpb.DecisionState_DECISION_STATE_ADMITTED:
		return ""
	case d.Reviewer == "" && age > startWithin:
		return fmt.Sprintf("it could not be started within %s, or the metasrv leader changed before that", startWithin)
	case age > approvedFor:
		return fmt.Sprintf("the limits have not allowed it for %s", approvedFor)
	}
	return ""
}

// execute starts a decision if the limits and its datanodes allow it. It first checks what may have
// changed since the decision was made. It returns false if the decision has to wait.
func (l *Loop) execute(ctx context.Context, m *moment, lim *limits, d *metasrvpb.Decision) (changed bool, err error) {
	if why := cmp.Or(lim.wait(d, isUrgent(d)), m.away(d)); why != "" {
		return false, l.note(ctx, d, why)
	}
	region, err := m.seen.Region(metasrv.RegionID(d.RegionId))
	if err != nil {
		return false, err
	}
	if why := m.outdated(region, d); why != "" {
		return true, l.end(ctx, d, why)
	}
	if err = l.start(ctx, d); errors.Is(err, moves.ErrBudget) {
		return false, l.note(ctx, d, err.Error())
	}
	return true, err
}

// note stores why a decision waits.
func (l *Loop) note(ctx context.Context, d *metasrvpb.Decision, why string) error {
	if d.Note == why {
		return nil
	}
	d.Note = why
	_, err := l.record(ctx, d)
	return err
}

// away returns which datanode of a decision can't take part now, but may soon, or "".
func (m *moment) away(d *metasrvpb.Decision) string {
	for _, node := range []uint64{d.FromNodeId, d.ToNodeId} {
		if why := m.barred[metasrv.NodeID(node)]; why == notLive || why == unable || why == flapping {
			return fmt.Sprintf("node %d %s", node, why)
		}
	}
	return ""
}

// outdated returns why a decision about a region makes no sense any more, or "". region is nil if
// the region is gone. The start of the procedure checks the rest.
func (m *moment) outdated(region *storagepb.RegionRecord, d *metasrvpb.Decision) string {
	if region == nil {
		return "the region is gone"
	}
	if table, err := catalog.Stored(m.view, metasrv.RegionID(d.RegionId).Table()); err == nil && m.Excludes(table.Name) {
		return "its table is excluded from moves"
	}
	if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER && observed.LeaderNode(region) != metasrv.NodeID(d.FromNodeId) {
		return fmt.Sprintf("node %d doesn't lead the region any more", d.FromNodeId)
	}
	for _, node := range []uint64{d.FromNodeId, d.ToNodeId} {
		if why := m.barred[metasrv.NodeID(node)]; why != "" {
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

func (m *moment) utilisation(node uint64) float64 {
	for _, n := range m.nodes {
		if n.ID == node {
			return n.Utilisation
		}
	}
	return 0
}

// presentLimits returns the limits by the state.
func (l *Loop) presentLimits(m *moment) (*limits, error) {
	budget, err := l.moves.Budget(m.seen, m.procedures)
	if err != nil {
		return nil, err
	}
	lim, err := l.limits(m, budget, decision.Latest(m.view, decision.Filter{}, 0))
	if err != nil {
		return nil, err
	}
	lim.unopened = func(id metasrv.RegionID, node uint64) bool {
		region, _ := m.seen.Region(id) // the start of the procedure reports the error
		replica := observed.ReplicaOn(region, node)
		return replica != nil && !l.Tracker.Has(metasrv.NodeID(node), id, metasrv.ReplicaID(replica.ReplicaId))
	}
	return lim, nil
}
