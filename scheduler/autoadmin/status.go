package autoadmin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// maxReasons is how many reasons a status has for a policy.
const maxReasons = 10

const nearlyIdle = "all datanodes are below 5 %, so nothing moves because of the load"

// roundStatus is the result of a round. It is not modified after it is stored.
type roundStatus struct {
	// blocked is why no region may move, or "". halted is true if this holds for failover too.
	blocked string
	halted  bool
	// loadBlocked is why no region may move because of the load, or "".
	loadBlocked string
	// idle is true if no datanode has any load. Full disks and placement rules may still require
	// changes.
	idle     bool
	balance  *metasrvpb.LoadBalance
	excluded map[metasrv.NodeID]string
	// plan is the last plan of the term, and loadPlan the last one that was about the load too.
	// Both may be nil.
	plan, loadPlan *planResult
}

// newStatus returns the status of a round before it plans. It keeps the previous plan.
func (l *Loop) newStatus(m *roundState) *roundStatus {
	f := &roundStatus{balance: balanceOf(m.nodes, -1, -1), excluded: m.excluded, halted: m.halted != "", idle: m.Idle}
	if last := l.lastStatus.Load(); last != nil {
		f.plan, f.loadPlan = last.plan, last.loadPlan
	}
	loadHistory := l.history.Snapshot()
	defer loadHistory.Release()
	if f.blocked, f.loadBlocked = l.blockReasons(m, loadHistory); m.view.ClusterVersion() < decision.Since {
		f.blocked = "some members run a version that can't balance the load"
	}
	return f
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

// policies are the policies of this loop.
var policies = []metasrvpb.SchedulerPolicy{
	metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF,
	metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT,
}

func nameOf(p metasrvpb.SchedulerPolicy) string {
	return strings.ToLower(strings.TrimPrefix(p.String(), "SCHEDULER_POLICY_"))
}

// Policies returns what the policies of this loop have planned, without their modes and the numbers
// of their decisions.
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
		case f.blocked != "":
			s.HeldBack = []string{f.blocked}
		case f.loadBlocked != "" && p != metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES:
			s.HeldBack = []string{f.loadBlocked}
		case f.idle && balances:
			s.HeldBack = []string{"the datanodes report no load"}
		case balances && f.plan != nil && f.plan.assessment.Idle():
			s.HeldBack = []string{nearlyIdle}
		}
		plan := f.plan
		if plan != nil && plan.wanted[p] == 0 && len(plan.heldBack[p]) == 0 && p != metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES {
			plan = f.loadPlan // a search for corrections says nothing about the load
		}
		if plan != nil {
			s.PlannedAtMs, s.Wanted = plan.at.UnixMilli(), plan.wanted[p]
			s.HeldBack = append(s.HeldBack, plan.heldBack[p]...)
		}
	}
	return all
}

// Balance returns how evenly the datanodes are used, or nil if that isn't known yet.
func (l *Loop) Balance() *metasrvpb.LoadBalance {
	if f := l.lastStatus.Load(); f != nil {
		return f.balance
	}
	return nil
}

// Stays tells operators why a region of a PUBLIC table doesn't move now. It omits the reasons that
// package explain finds in the state, such as cooldowns.
func (l *Loop) Stays(id metasrv.RegionID) []string {
	f := l.lastStatus.Load()
	if f == nil {
		return []string{"the metasrv leader is new, and has not looked at the load yet"}
	}
	var why []string
	if f.blocked != "" && !f.halted {
		why = append(why, f.blocked)
	}
	for _, p := range []*planResult{f.plan, f.loadPlan} {
		if p != nil && p.held[id] != "" {
			return append(why, p.held[id])
		}
	}
	if f.blocked == "" && f.loadBlocked != "" {
		return append(why, f.loadBlocked)
	}
	if f.plan == nil {
		return why
	}
	gain, err := l.describeGain(l.View(), f, id, time.Now())
	switch {
	case err != nil:
		l.Log.Warn("the worth of moving a region is unknown", "region_id", uint64(id), "error", err)
	case gain != "":
		why = append(why, gain)
	}
	return why
}

// describeGain describes what the best change of a region would gain.
func (l *Loop) describeGain(view state.View, f *roundStatus, id metasrv.RegionID, now time.Time) (string, error) {
	loadHistory := l.history.Snapshot()
	defer loadHistory.Release()
	c := newCluster(f.plan.nodes, f.plan.rules)
	for route, err := range router.StoredAfter(view, id.Table()-1) {
		if err != nil {
			return "", err
		}
		if route.Table == id.Table() {
			err = c.add(view, route, loadHistory)
		}
		if err != nil {
			return "", err
		}
		break
	}
	i := c.region(id)
	if i < 0 {
		return "", nil
	}
	region := c.Regions[i]
	if region.Fixed {
		return "not all of its replicas are in sync, or its leader is changing", nil
	}
	for _, n := range region.Replicas {
		if node := c.Nodes[n]; !node.Live {
			return fmt.Sprintf("node %d %s", node.ID, cmp.Or(f.excluded[metasrv.NodeID(node.ID)], "has reported no load")), nil
		}
	}
	if f.plan.assessment.Idle() {
		return nearlyIdle, nil
	}
	best, ok := f.plan.assessment.Rate(now.Unix(), region)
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
	}
	return text + ", but other regions come first", nil
}

// openReason tells operators what an open decision waits for.
func openReason(d *metasrvpb.Decision) string {
	if d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
		return fmt.Sprintf("decision %d waits for a review: metactl decision approve %d", d.DecisionId, d.DecisionId)
	}
	if d.Note != "" {
		return fmt.Sprintf("decision %d waits: %s", d.DecisionId, d.Note)
	}
	return fmt.Sprintf("decision %d is about to be executed", d.DecisionId)
}

func appendNew(list []string, text string) []string {
	if slices.Contains(list, text) {
		return list
	}
	return append(list, text)
}

// Flapping returns the datanodes that are excluded from balancing because of repeated outages,
// sorted by id.
func (l *Loop) Flapping() (nodes []metasrv.NodeID) {
	if f := l.lastStatus.Load(); f != nil {
		for id, why := range f.excluded {
			if why == reasonFlapping {
				nodes = append(nodes, id)
			}
		}
	}
	slices.Sort(nodes)
	return nodes
}
