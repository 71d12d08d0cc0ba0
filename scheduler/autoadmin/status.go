package autoadmin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// maxReasonsPerPolicy limits how many reasons for held-back changes the status lists per policy.
const maxReasonsPerPolicy = 10

const reasonNearlyIdle = "regions use less than 10 % of each datanode, so nothing moves because of the load"

// roundStatus is the result of a round. It is not modified after it is stored.
type roundStatus struct {
	// blockReason is why no region may move, or "". halted is true if failover is suspended as
	// well.
	blockReason string
	halted      bool
	// loadBlockReason is why load-based moves are blocked, or "".
	loadBlockReason string
	// idle is true if no datanode has any load. Full disks and placement rules may still require
	// changes.
	idle             bool
	balance          *metasrvpb.LoadBalance
	exclusionReasons map[metasrv.NodeID]string
	// plan is the latest plan of any scope. loadPlan is the latest plan that included load
	// balancing or splits. Both may be nil.
	plan, loadPlan *planResult
	overloads      []health.Problem
	retries        map[metasrvpb.SchedulerPolicy]*metasrvpb.PolicyRetry
}

// newStatus returns the initial status of a round, carrying over the plans from the previous
// status.
func (l *Loop) newStatus(m *roundState) *roundStatus {
	f := &roundStatus{balance: utilisationStats(m.nodes, -1, -1), exclusionReasons: m.exclusionReasons, halted: m.haltReason != "", idle: m.Idle}
	if last := l.lastStatus.Load(); last != nil {
		f.plan, f.loadPlan = last.plan, last.loadPlan
	}
	loadHistory := l.history.Snapshot()
	defer loadHistory.Release()
	if f.blockReason, f.loadBlockReason = l.blockReasons(m, loadHistory); m.view.ClusterVersion() < decision.Since {
		f.blockReason = "some members run a version that can't balance the load"
	}
	return f
}

// publishStatus completes the status at the end of a round, and stores it.
func (l *Loop) publishStatus(m *roundState, f *roundStatus) {
	f.overloads = l.overloadNotices(l.currentOverloads(m, cmp.Or(f.blockReason, f.loadBlockReason)))
	f.retries = maps.Clone(l.retries)
	l.lastStatus.Store(f)
}

// formatDuration formats a duration for messages.
func formatDuration(d time.Duration) string {
	if d == time.Minute {
		return "a minute"
	}
	if d > time.Minute && d%time.Minute == 0 {
		return fmt.Sprintf("%d minutes", d/time.Minute)
	}
	return d.String()
}

// policies lists the scheduler policies that this loop implements.
var policies = []metasrvpb.SchedulerPolicy{
	metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF,
	metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT,
}

func policyName(p metasrvpb.SchedulerPolicy) string {
	return strings.ToLower(strings.TrimPrefix(p.String(), "SCHEDULER_POLICY_"))
}

// Policies returns the planning status of each policy of this loop. The modes and the decision
// counts are left unset.
func (l *Loop) Policies() []*metasrvpb.PolicyStatus {
	f := l.lastStatus.Load()
	var all []*metasrvpb.PolicyStatus
	for _, p := range policies {
		s := &metasrvpb.PolicyStatus{Policy: p}
		all = append(all, s)
		if f == nil {
			continue
		}
		balances := p == metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE
		switch {
		case f.blockReason != "":
			s.HeldBack = []string{f.blockReason}
		case f.loadBlockReason != "" && p != metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES:
			s.HeldBack = []string{f.loadBlockReason}
		case f.idle && balances:
			s.HeldBack = []string{"the datanodes report no load"}
		case balances && f.plan != nil && f.plan.assessment.Idle():
			s.HeldBack = []string{reasonNearlyIdle}
		}
		if p == metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF {
			s.HeldBack = append(s.HeldBack, health.Texts(f.overloads)...)
		}
		plan := f.plan
		if plan != nil && plan.proposedCount[p] == 0 && len(plan.heldByPolicy[p]) == 0 && p != metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES {
			plan = f.loadPlan // the latest plan may not have considered load
		}
		if plan != nil {
			s.PlannedAtMs, s.Wanted = plan.plannedAt.UnixMilli(), plan.proposedCount[p]
			s.HeldBack = append(s.HeldBack, plan.heldByPolicy[p]...)
		}
	}
	return all
}

// Balance returns the mean and the spread of the datanodes' utilisation, or nil if they aren't
// known yet.
func (l *Loop) Balance() *metasrvpb.LoadBalance {
	if f := l.lastStatus.Load(); f != nil {
		return f.balance
	}
	return nil
}

// WhyNotMoved returns operator-readable reasons why the given region, whose table must be PUBLIC,
// is not being moved. It omits the reasons that package explain derives from the state, such as
// cooldowns.
func (l *Loop) WhyNotMoved(id metasrv.RegionID) []string {
	f := l.lastStatus.Load()
	if f == nil {
		return []string{"the metasrv leader is new, and has not looked at the load yet"}
	}
	var why []string
	if f.blockReason != "" && !f.halted {
		why = append(why, f.blockReason)
	}
	if f.plan != nil {
		why = append(why, f.plan.failedSplits[id]...)
	}
	for _, p := range []*planResult{f.plan, f.loadPlan} {
		if p != nil && p.heldByRegion[id] != "" {
			return appendUnique(why, p.heldByRegion[id])
		}
	}
	if f.blockReason == "" && f.loadBlockReason != "" {
		return append(why, f.loadBlockReason)
	}
	if f.plan == nil {
		return why
	}
	gain, err := l.describeBestMove(l.View(), f, id, time.Now())
	switch {
	case err != nil:
		l.Log.Warn("the worth of moving a region is unknown", "region_id", uint64(id), "error", err)
	case gain != "":
		why = append(why, gain)
	}
	return why
}

// describeBestMove explains to operators how much the best move or leader transfer of the given
// region would improve the balance.
func (l *Loop) describeBestMove(view state.View, f *roundStatus, id metasrv.RegionID, now time.Time) (string, error) {
	loadHistory := l.history.Snapshot()
	defer loadHistory.Release()
	c := newClusterModel(f.plan.nodes, f.plan.rules)
	for route, err := range router.StoredAfter(view, id.Table()-1) {
		if err != nil {
			return "", err
		}
		if route.Table == id.Table() {
			err = c.addRoute(view, route, loadHistory)
		}
		if err != nil {
			return "", err
		}
		break
	}
	i := c.regionIndex(id)
	if i < 0 {
		return "", nil
	}
	region := c.Regions[i]
	if region.Fixed {
		return "not all of its replicas are in sync, or its leader is changing", nil
	}
	for _, n := range region.Replicas {
		if node := c.Nodes[n]; !node.Live {
			return fmt.Sprintf("node %d %s", node.ID, cmp.Or(f.exclusionReasons[metasrv.NodeID(node.ID)], "has reported no load")), nil
		}
	}
	if f.plan.assessment.Idle() {
		return reasonNearlyIdle, nil
	}
	f.plan.regions.addTo(id, &region)
	best, ok := f.plan.assessment.BestChange(now.Unix(), region)
	if !ok {
		return "no other datanode can take a replica", nil
	}
	what := "to move its replica"
	if best.Op == balance.Lead {
		what = "to move its leadership"
	}
	text := fmt.Sprintf("%s from node %d to node %d would be the best change", what, c.Nodes[best.From].ID, c.Nodes[best.To].ID)
	switch {
	case best.Gain <= 0:
		return "every change would make the load less even", nil
	case best.Gain < 1:
		return fmt.Sprintf("%s, but gains only %.0f %% of what it costs", text, 100*best.Gain), nil
	case best.Objection != "":
		return text + ", but " + best.Objection, nil
	}
	return text + ", but other regions come first", nil
}

// describeOpenDecision describes, for operators, what the unfinished decision d is waiting for.
func describeOpenDecision(d *metasrvpb.Decision) string {
	if d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
		return fmt.Sprintf("decision %d waits for a review: metactl decision approve %d", d.DecisionId, d.DecisionId)
	}
	if d.Note != "" {
		return fmt.Sprintf("decision %d waits: %s", d.DecisionId, d.Note)
	}
	return fmt.Sprintf("decision %d is about to be executed", d.DecisionId)
}

func appendUnique(list []string, text string) []string {
	if slices.Contains(list, text) {
		return list
	}
	return append(list, text)
}

// FlappingNodes returns the datanodes that are excluded from balancing because of repeated outages,
// sorted by id.
func (l *Loop) FlappingNodes() (nodes []metasrv.NodeID) {
	if f := l.lastStatus.Load(); f != nil {
		for id, why := range f.exclusionReasons {
			if why == reasonFlapping {
				nodes = append(nodes, id)
			}
		}
	}
	slices.Sort(nodes)
	return nodes
}
