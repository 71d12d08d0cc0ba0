package autoadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// planPauseFactor limits the CPU time spent on planning. After a plan that took d, the next
// placement check waits for planPauseFactor * d.
const planPauseFactor = 10

// plan computes a plan if one is due, and starts the changes that the limits allow.
func (l *Loop) plan(ctx context.Context, m *roundState, found *roundStatus) error {
	if found.blocked == "" && (l.MemoryShort() || m.now.Before(l.memoryBackoffUntil)) {
		found.blocked = errMemoryShort.Error()
	}
	if found.blocked != "" {
		return nil
	}
	what := l.dueScope(m, found.loadBlocked == "")
	if what == scopeNone || what == scopeCorrections && m.now.Before(l.nextCorrectionAt) {
		return nil
	}
	a, err := l.planAll(ctx, m, what, found)
	l.nextCorrectionAt = time.Now().Add(planPauseFactor * time.Since(m.now))
	if errors.Is(err, errMemoryShort) {
		l.memoryBackoffUntil = m.now.Add(memoryBackoff)
	}
	if err != nil {
		return err
	}
	for _, d := range a.accepted {
		if earlier := m.open[metasrv.RegionID(d.RegionId)]; earlier != nil {
			if err := l.expire(ctx, earlier, "a later decision moves the region at once"); err != nil {
				return err
			}
		}
	}
	recorded, err := l.record(ctx, a.accepted...)
	if err != nil {
		l.planner.Hasten()
		return err
	}
	var first error
	for i, d := range recorded {
		if d.DecisionId == 0 {
			l.reportDropped(found.plan, a.accepted[i])
			continue
		}
		if d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
			l.metrics.count(d.Policy, outcomeProposed)
			continue
		}
		l.unstarted[d.DecisionId] = true
		if err := l.start(ctx, d); !errors.Is(err, moves.ErrBudget) {
			first = cmp.Or(first, err) // the next round tries again
		}
	}
	return first
}

// reportDropped reports a decision that was not recorded, because too many decisions are open.
func (l *Loop) reportDropped(p *planResult, d *metasrvpb.Decision) {
	limit := decision.MaxOpen
	if d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
		limit = decision.MaxProposed
	}
	why := fmt.Sprintf("%d decisions are open, which is the limit. To see the ones that wait for a review: metactl decision list --state proposed", limit)
	p.held[metasrv.RegionID(d.RegionId)] = why
	if !slices.Contains(p.heldBack[d.Policy], why) {
		p.heldBack[d.Policy] = append(p.heldBack[d.Policy], why)
		l.Log.Warn("a decision was dropped", "policy", nameOf(d.Policy), "region_id", d.RegionId, "reason", why)
	}
}

// planAll gathers the regions, plans, and adds the result to the status of the round.
func (l *Loop) planAll(ctx context.Context, m *roundState, what scope, found *roundStatus) (admission, error) {
	lim, err := l.currentLimits(m)
	if err != nil {
		return admission{}, err
	}
	ctx, end := l.cancelOnLowMemory(ctx)
	defer end()
	loadHistory := l.history.Snapshot()
	defer loadHistory.Release()
	c := newCluster(m.nodes, m.Rules)
	c.now, c.settings = m.now.Unix(), m.Settings
	if err := c.gather(ctx, m.view, l.Tracker, loadHistory); err != nil {
		return admission{}, cmp.Or(context.Cause(ctx), err)
	}
	wanted, a := l.decide(m, what, c, lim, loadHistory)
	for _, d := range a.accepted {
		if table, err := catalog.Stored(m.view, metasrv.RegionID(d.RegionId).Table()); err == nil {
			d.TableName = &metasrvpb.TableName{CatalogName: table.Name.Catalog, SchemaName: table.Name.Schema, TableName: table.Name.Table}
		}
	}
	for id, s := range lim.backoffs {
		a.held[id] = cmp.Or(a.held[id], s.reason(id)) // the planner skips regions in backoff
	}
	p := planOf(m, wanted, a)
	p.assessment = l.planner.Assessment()
	for _, problem := range l.planner.Problems() {
		policy := policyOf[problem.Policy]
		p.heldBack[policy] = appendNew(p.heldBack[policy], problem.Why)
	}
	if what == scopeAll {
		found.loadPlan = p
	}
	found.plan = p
	return a, nil
}

// planResult is the outcome of the last plan.
type planResult struct {
	at time.Time
	// wanted is the number of changes that each policy proposed.
	wanted map[metasrvpb.SchedulerPolicy]uint32
	// heldByPolicy and heldByRegion record why proposed changes were held back.
	heldBack map[metasrvpb.SchedulerPolicy][]string
	held     map[metasrv.RegionID]string
	// assessment scores hypothetical changes against the loads used by the plan. Its node indexes
	// refer to nodes.
	assessment *balance.Assessment
	nodes      []balance.Node
	rules      placement.Rules
}

func planOf(m *roundState, wanted []proposal, a admission) *planResult {
	p := &planResult{at: m.now, nodes: m.nodes, rules: m.Rules, wanted: map[metasrvpb.SchedulerPolicy]uint32{}, heldBack: map[metasrvpb.SchedulerPolicy][]string{}, held: a.held}
	for _, w := range wanted {
		p.wanted[w.decision.Policy]++
		if why := a.held[metasrv.RegionID(w.decision.RegionId)]; why != "" && len(p.heldBack[w.decision.Policy]) < maxReasons {
			p.heldBack[w.decision.Policy] = appendNew(p.heldBack[w.decision.Policy], why)
		}
	}
	return p
}
