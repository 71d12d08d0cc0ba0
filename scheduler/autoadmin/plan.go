package autoadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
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

// plan plans if it is time to, and executes what the limits allow.
func (l *Loop) plan(ctx context.Context, m *moment, found *findings) error {
	if found.blocked == "" && (l.MemoryShort() || m.now.Before(l.memoryRests)) {
		found.blocked = errMemoryShort.Error()
	}
	if found.blocked != "" || !l.planner.Due(m.now.Unix(), m.nodes) {
		return nil
	}
	lim, err := l.limits(m)
	if err != nil {
		return err
	}
	wanted, err := l.decide(ctx, m, lim)
	if errors.Is(err, errMemoryShort) {
		l.memoryRests = m.now.Add(memoryRest)
	}
	if err != nil {
		return err
	}
	a := admit(wanted, lim, m.open)
	if a.waits {
		l.planner.Hasten()
	}
	for id, s := range lim.setbacks {
		if a.held[id] == "" {
			a.held[id] = s.reason(id) // the plan leaves out these regions
		}
	}
	found.plan = planOf(m, wanted, a)
	found.plan.assessment = l.planner.Assessment()
	for _, p := range l.planner.Problems() {
		policy := policyOf[p.Policy]
		found.plan.heldBack[policy] = appendNew(found.plan.heldBack[policy], p.Why)
	}
	for _, d := range a.accepted {
		if earlier := m.open[metasrv.RegionID(d.RegionId)]; earlier != nil {
			if err := l.end(ctx, earlier, "a later decision moves the region at once"); err != nil {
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
			l.drop(found.plan, a.accepted[i])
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

// drop reports a decision that was not recorded, because too many decisions are open.
func (l *Loop) drop(p *planning, d *metasrvpb.Decision) {
	most := decision.MaxOpen
	if d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
		most = decision.MaxProposed
	}
	why := fmt.Sprintf("%d decisions are open, which is the limit. To see the ones that wait for a review: metactl decision list --state proposed", most)
	p.held[metasrv.RegionID(d.RegionId)] = why
	if !slices.Contains(p.heldBack[d.Policy], why) {
		p.heldBack[d.Policy] = append(p.heldBack[d.Policy], why)
		l.Log.Warn("a decision was dropped", "policy", nameOf(d.Policy), "region_id", d.RegionId, "reason", why)
	}
}

// decide returns the changes that are worth their price.
func (l *Loop) decide(ctx context.Context, m *moment, lim *limits) ([]proposal, error) {
	ctx, end := l.whileMemoryLasts(ctx)
	defer end()
	past := l.history.Lend()
	defer past.Return()
	c := newCluster(m.view, m.nodes, m.Rules)
	c.now, c.settings = m.now.Unix(), m.Settings
	c.IgnoreViolations = !m.on(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES)
	c.Splits = m.on(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT)
	c.IgnoreFullDisks = !m.on(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF)
	if err := c.gather(ctx, m.view, l.Tracker, past); err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	c.WriteWeight = m.WriteWeight
	c.Limits = balancedLimits(m.Settings)
	for id, last := range lim.changed {
		if m.now.Sub(last.led) > decision.MaxRest { // no region rests for longer
			delete(lim.changed, id)
		} else if i := c.region(id); i >= 0 {
			c.Regions[i].Moved, c.Regions[i].Led = max(c.Regions[i].Moved, last.moved.Unix()), last.led.Unix()
		}
	}
	for id := range lim.setbacks {
		if i := c.region(id); i >= 0 {
			c.Regions[i].Fixed = true
		}
	}
	for _, id := range lim.unsplit {
		if i := c.region(id); i >= 0 {
			c.Pending = append(c.Pending, balance.Decision{Op: balance.Split, Region: i}) // as if the advice stood
		}
	}
	c.addPending(m)
	var wanted []proposal
	for _, d := range l.planner.Decide(m.now.Unix(), &c.Cluster) {
		wanted = append(wanted, c.proposal(m, d))
	}
	return wanted, nil
}

// balancedLimits returns the limits in the form that package balance needs. Rests are rounded up to
// seconds, because 0 stands for the default there.
func balancedLimits(s decision.Settings) balance.Limits {
	seconds := func(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }
	return balance.Limits{Copies: int(s.CopiesPerNode), MoveRest: seconds(s.MoveRest()), LeadRest: seconds(s.LeaderRest())}
}

// addPending adds the changes that are under way, and the proposals that wait for a review. While a
// node needs relief at once, proposals don't count, because nobody may ever approve them.
func (c *cluster) addPending(m *moment) {
	relief := m.relieves() && slices.ContainsFunc(m.nodes, func(n balance.Node) bool { return n.Hot() || n.Full() })
	busy := map[int]bool{}
	add := func(op string, region uint64, from, to uint64) {
		i := c.region(metasrv.RegionID(region))
		if i < 0 || busy[i] {
			return
		}
		busy[i], c.Regions[i].Fixed = true, true
		if op != "" {
			c.Pending = append(c.Pending, balance.Decision{Op: op, Region: i, From: c.node(metasrv.NodeID(from)), To: c.node(metasrv.NodeID(to))})
		}
	}
	for _, r := range m.procedures {
		add(operations[r.Spec.Kind], r.Spec.RegionId, r.Spec.NodeId, r.Spec.TargetNodeId)
	}
	for id := range m.advice {
		if i := c.region(id); i >= 0 {
			c.Pending = append(c.Pending, balance.Decision{Op: balance.Split, Region: i})
		}
	}
	for _, d := range m.open {
		if relief && d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
			continue
		}
		op := balance.Move
		if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER {
			op = balance.Lead
		}
		add(op, d.RegionId, d.FromNodeId, d.ToNodeId)
	}
}

// operations has the change that a procedure makes to a region, if it places replicas.
var operations = map[metasrvpb.ProcedureKind]string{
	metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION:  balance.Move,
	metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER: balance.Lead,
	metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA:     balance.Add,
}

// relieves reports whether nodes get relief at once, without a review.
func (m *moment) relieves() bool {
	return m.Mode(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF) == metasrvpb.PolicyMode_POLICY_MODE_AUTO
}

// proposal returns a decision in the form of the protocol.
func (c *cluster) proposal(m *moment, d balance.Decision) proposal {
	id := c.regionID(d.Region)
	p := &metasrvpb.Decision{
		Policy: policyOf[d.Policy], Kind: kindOf(d.Op), RegionId: uint64(id),
		FromNodeId: c.Nodes[d.From].ID, ToNodeId: c.Nodes[d.To].ID, Reason: d.Why, DecidedAtMs: m.now.UnixMilli(),
		Before: balanceOf(c.Nodes, d.From, d.To),
	}
	if d.Policy == balance.PolicyBalance && c.Nodes[d.From].Hot() && m.relieves() {
		p.Policy = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF
	}
	if table, err := catalog.Stored(m.view, id.Table()); err == nil {
		p.TableName = &metasrvpb.TableName{CatalogName: table.Name.Catalog, SchemaName: table.Name.Schema, TableName: table.Name.Table}
	}
	// The plan rests on forecasts. What it changes is expected of the measured load.
	nodes := make([]balance.Node, len(c.Nodes))
	copy(nodes, c.Nodes)
	nodes[d.From].Utilisation = math.Max(0, nodes[d.From].Utilisation+d.After.From-d.Before.From)
	nodes[d.To].Utilisation = math.Max(0, nodes[d.To].Utilisation+d.After.To-d.Before.To)
	p.Expected = balanceOf(nodes, d.From, d.To)
	for _, o := range d.Others {
		p.Alternatives = append(p.Alternatives, &metasrvpb.Alternative{
			Kind: kindOf(o.Op), RegionId: uint64(c.regionID(o.Region)), FromNodeId: c.Nodes[o.From].ID, ToNodeId: c.Nodes[o.To].ID, Gain: o.Worth,
		})
	}
	return proposal{p, uint64(c.Regions[d.Region].MB * 1e6)}
}

func kindOf(op string) metasrvpb.DecisionKind {
	switch op {
	case balance.Lead:
		return metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER
	case balance.Split:
		return metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION
	}
	return metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA
}

var policyOf = map[string]metasrvpb.SchedulerPolicy{
	balance.PolicyBalance: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE,
	balance.PolicyRelief:  metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF,
	balance.PolicyRules:   metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES,
	balance.PolicySplit:   metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT,
}

// planning is the outcome of the last plan.
type planning struct {
	at time.Time
	// wanted is the number of changes that each policy wanted.
	wanted map[metasrvpb.SchedulerPolicy]uint32
	// heldBack has the reasons why changes were held back, and held has them by region.
	heldBack map[metasrvpb.SchedulerPolicy][]string
	held     map[metasrv.RegionID]string
	// assessment rates changes by the loads of the plan. nodes has the nodes at their positions.
	assessment *balance.Assessment
	nodes      []balance.Node
	rules      placement.Rules
}

func planOf(m *moment, wanted []proposal, a admission) *planning {
	p := &planning{at: m.now, nodes: m.nodes, rules: m.Rules, wanted: map[metasrvpb.SchedulerPolicy]uint32{}, heldBack: map[metasrvpb.SchedulerPolicy][]string{}, held: a.held}
	for _, w := range wanted {
		p.wanted[w.decision.Policy]++
		if why := a.held[metasrv.RegionID(w.decision.RegionId)]; why != "" && len(p.heldBack[w.decision.Policy]) < maxReasons {
			p.heldBack[w.decision.Policy] = appendNew(p.heldBack[w.decision.Policy], why)
		}
	}
	return p
}
