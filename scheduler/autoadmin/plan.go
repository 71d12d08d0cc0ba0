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

// planIfDue computes a plan if one is due, and starts the changes that the limits allow.
func (l *Loop) planIfDue(ctx context.Context, m *roundState, status *roundStatus) error {
	if status.blockReason == "" && (l.MemoryShort() || m.now.Before(l.memoryBackoffUntil)) {
		status.blockReason = errLowMemory.Error()
	}
	if status.blockReason == "" && l.BusyWithLeases() {
		status.blockReason = "the metasrv leader is behind with heartbeats, which come first. See: metactl status"
	}
	if status.blockReason != "" {
		return nil
	}
	l.advanceKeyChecks(ctx, m)
	what := l.duePlanScope(m, status.loadBlockReason == "")
	if what == scopeNone || what == scopePlacementFixes && m.now.Before(l.placementCheckNotBefore) {
		return nil
	}
	a, err := l.loadRegionsAndPlan(ctx, m, what, status)
	l.placementCheckNotBefore = time.Now().Add(planPauseFactor * time.Since(m.now))
	if errors.Is(err, errLowMemory) {
		l.memoryBackoffUntil = m.now.Add(memoryBackoff)
	}
	if err != nil {
		return err
	}
	for _, d := range a.accepted {
		if err := l.expireSuperseded(ctx, m, d); err != nil {
			return err
		}
	}
	recorded, err := l.recordDecisions(ctx, a.accepted...)
	if err != nil {
		l.planner.ShortenInterval()
		return err
	}
	var first error
	for i, d := range recorded {
		if d.DecisionId == 0 {
			l.reportDroppedDecision(status.plan, a.accepted[i])
			continue
		}
		if d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
			l.metrics.countDecision(d.Policy, outcomeProposed)
			continue
		}
		if isRepartition(d) {
			continue // advanceRepartitions starts it
		}
		l.unstartedDecisions[d.DecisionId] = true
		if err := l.startDecision(ctx, d); !errors.Is(err, moves.ErrCopyLimitReached) {
			first = cmp.Or(first, err) // the next round tries again
		}
	}
	return first
}

// expireSuperseded expires the open decisions that the new decision d replaces.
func (l *Loop) expireSuperseded(ctx context.Context, m *roundState, d *metasrvpb.Decision) error {
	const needsSplit = "the region needs a split now"
	if merge := m.splitAdvice[metasrv.RegionID(d.RegionId)]; merge != nil && isRepartition(d) {
		if err := l.expireDecision(ctx, merge, needsSplit); err != nil {
			return err
		}
	}
	switch move := m.open[metasrv.RegionID(d.RegionId)]; {
	case move != nil && !isRepartition(d):
		return l.expireDecision(ctx, move, "a later decision moves the region at once")
	case move.GetState() == metasrvpb.DecisionState_DECISION_STATE_PROPOSED && d.State == metasrvpb.DecisionState_DECISION_STATE_ADMITTED:
		return l.expireDecision(ctx, move, needsSplit)
	}
	return nil
}

// reportDroppedDecision reports a decision that was not recorded, because too many decisions are
// open.
func (l *Loop) reportDroppedDecision(p *planResult, d *metasrvpb.Decision) {
	limit := decision.MaxOpen
	if d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
		limit = decision.MaxProposed
	}
	why := fmt.Sprintf("%d decisions are open, which is the limit. To see the ones that wait for a review: metactl decision list --state proposed", limit)
	p.heldByRegion[metasrv.RegionID(d.RegionId)] = why
	if !slices.Contains(p.heldByPolicy[d.Policy], why) {
		p.heldByPolicy[d.Policy] = append(p.heldByPolicy[d.Policy], why)
		l.Log.Warn("a decision was dropped", "policy", policyName(d.Policy), "region_id", d.RegionId, "reason", why)
	}
}

// loadRegionsAndPlan gathers the regions, plans, and adds the result to the status of the round.
func (l *Loop) loadRegionsAndPlan(ctx context.Context, m *roundState, what planScope, status *roundStatus) (admissionResult, error) {
	lim, err := l.currentLimits(m)
	if err != nil {
		return admissionResult{}, err
	}
	ctx, end := l.cancelOnLowMemory(ctx)
	defer end()
	loadHistory := l.history.Snapshot()
	defer loadHistory.Release()
	c := newClusterModel(m.nodes, m.Rules)
	c.now, c.settings = m.now.Unix(), m.Settings
	if err := c.loadRegions(ctx, m.view, l.Tracker, loadHistory); err != nil {
		return admissionResult{}, cmp.Or(context.Cause(ctx), err)
	}
	wanted, a := l.planChanges(m, what, c, lim, loadHistory)
	if what == scopeAll && c.Splits {
		merges, err := l.adviseMerges(m, c, lim, loadHistory)
		if err != nil {
			return admissionResult{}, err
		}
		a.accepted = append(a.accepted, merges...)
	}
	for _, d := range a.accepted {
		if table, err := catalog.GetStoredTable(m.view, metasrv.RegionID(d.RegionId).Table()); err == nil {
			d.TableName = &metasrvpb.TableName{CatalogName: table.Name.Catalog, SchemaName: table.Name.Schema, TableName: table.Name.Table}
		}
	}
	for id, s := range lim.backoffs {
		a.heldReasons[id] = cmp.Or(a.heldReasons[id], s.reason(id)) // the planner skips regions in backoff
	}
	p := newPlanResult(m, wanted, a)
	p.assessment, p.regions = l.planner.Assessment(), newRegionInputs(c)
	p.failedSplits = c.failedSplits(m, lim)
	for _, problem := range l.planner.Problems() {
		policy := policyByName[problem.Policy]
		p.heldByPolicy[policy] = appendUnique(p.heldByPolicy[policy], problem.Why)
	}
	if m.plansSplits(what) {
		status.loadPlan = p
	}
	status.plan = p
	return a, nil
}

// planResult is the outcome of the last plan.
type planResult struct {
	plannedAt time.Time
	// proposedCount is the number of changes that each policy proposed.
	proposedCount map[metasrvpb.SchedulerPolicy]uint32
	// heldByPolicy and heldByRegion record why proposed changes were held back.
	heldByPolicy map[metasrvpb.SchedulerPolicy][]string
	heldByRegion map[metasrv.RegionID]string
	// failedSplits says why the last splits of each region have failed.
	failedSplits map[metasrv.RegionID][]string
	// assessment evaluates what-if changes with the load data of this plan. It identifies each node
	// by its index in the nodes field.
	assessment *balance.Assessment
	nodes      []balance.Node
	rules      placement.Rules
	regions    *regionInputs
}

func newPlanResult(m *roundState, wanted []proposal, a admissionResult) *planResult {
	p := &planResult{plannedAt: m.now, nodes: m.nodes, rules: m.Rules, proposedCount: map[metasrvpb.SchedulerPolicy]uint32{}, heldByPolicy: map[metasrvpb.SchedulerPolicy][]string{}, heldByRegion: a.heldReasons}
	for _, w := range wanted {
		p.proposedCount[w.decision.Policy]++
		if why := a.heldReasons[metasrv.RegionID(w.decision.RegionId)]; why != "" && len(p.heldByPolicy[w.decision.Policy]) < maxReasonsPerPolicy {
			p.heldByPolicy[w.decision.Policy] = appendUnique(p.heldByPolicy[w.decision.Policy], why)
		}
	}
	return p
}
