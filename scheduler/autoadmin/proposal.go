package autoadmin

import (
	"math"
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
)

// proposal is a planned change that has not yet been checked against the policy modes and limits.
type proposal struct {
	decision *metasrvpb.Decision
	// size is the replica's size in bytes. source is the node from which it would be copied.
	size   uint64
	source metasrv.NodeID
	// urgent is true if the change relieves a full disk or fixes a placement violation.
	urgent bool
}

// addPendingChanges adds running procedures and open decisions to c.Pending, so that the planner
// accounts for them. Decisions that await approval may never run, so they are left out while a hot
// or full node needs automatic relief.
func (c *clusterModel) addPendingChanges(m *roundState) {
	relief := m.hasAutoRelief() && slices.ContainsFunc(m.nodes, func(n balance.Node) bool { return n.Hot() || n.Full() })
	busy := map[int]bool{}
	add := func(op string, region uint64, from, to uint64) {
		i := c.regionIndex(metasrv.RegionID(region))
		if i < 0 || busy[i] {
			return
		}
		busy[i], c.Regions[i].Fixed = true, true
		if op != "" {
			c.Pending = append(c.Pending, balance.Decision{Op: op, Region: i, From: c.nodeIndex(metasrv.NodeID(from)), To: c.nodeIndex(metasrv.NodeID(to))})
		}
	}
	for _, r := range m.procedures {
		add(opByProcedureKind[r.Spec.Kind], r.Spec.RegionId, r.Spec.NodeId, r.Spec.TargetNodeId)
	}
	for _, r := range m.procedures { // after the moves, which may be parts of a merge
		for _, id := range replacedAndNewRegions(r) {
			add("", id, 0, 0)
		}
	}
	for id, d := range m.splitAdvice {
		if d.State == metasrvpb.DecisionState_DECISION_STATE_ADMITTED && d.Reviewer == "" {
			add("", d.RegionId, 0, 0) // its keys are being sampled
		}
		if i := c.regionIndex(id); i >= 0 && d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION {
			c.Pending = append(c.Pending, balance.Decision{Op: balance.Split, Region: i})
		}
	}
	c.awaitsReview = map[int]bool{}
	for id, d := range m.open {
		if relief && d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
			continue
		}
		if i := c.regionIndex(id); i >= 0 && !c.Regions[i].Fixed {
			c.awaitsReview[i] = d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED
		}
		op := balance.Move
		if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER {
			op = balance.Lead
		}
		add(op, d.RegionId, d.FromNodeId, d.ToNodeId)
	}
}

// replacedAndNewRegions returns the sources and targets of a split, a merge or a truncation.
func replacedAndNewRegions(r *storagepb.ProcedureRecord) []uint64 {
	return slices.Concat(r.Spec.GetRepartition().GetSourceRegionIds(), r.TargetRegionIds)
}

// opByProcedureKind maps procedure kinds to the equivalent operations of package balance.
var opByProcedureKind = map[metasrvpb.ProcedureKind]string{
	metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION:  balance.Move,
	metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER: balance.Lead,
	metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA:     balance.Add,
}

// toProposal converts the planner's decision d to a proposal with a protobuf Decision.
func (c *clusterModel) toProposal(m *roundState, d balance.Decision) proposal {
	id := c.regionID(d.Region)
	p := &metasrvpb.Decision{
		Policy: policyByName[d.Policy], Kind: decisionKindOf(d.Op), RegionId: uint64(id),
		FromNodeId: c.Nodes[d.From].ID, ToNodeId: c.Nodes[d.To].ID, Reason: d.Why, DecidedAtMs: m.now.UnixMilli(),
	}
	nodes := slices.Clone(c.Nodes)
	for _, i := range []int{d.From, d.To} {
		nodes[i].Utilisation = nodes[i].Measured()
	}
	if d.Policy == balance.PolicyBalance && nodes[d.From].Hot() && m.hasAutoRelief() && m.isPolicyEnabled(p.Policy) {
		p.Policy = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF
	}
	p.Before = utilisationStats(nodes, d.From, d.To)
	// d.Before and d.After are based on forecasts. Add only their difference to the measured
	// utilisation, so that Expected is comparable with later measurements.
	nodes[d.From].Utilisation = math.Max(0, nodes[d.From].Utilisation+d.After.From-d.Before.From)
	nodes[d.To].Utilisation = math.Max(0, nodes[d.To].Utilisation+d.After.To-d.Before.To)
	p.Expected = utilisationStats(nodes, d.From, d.To)
	for _, o := range d.Others {
		p.Alternatives = append(p.Alternatives, &metasrvpb.Alternative{
			Kind: decisionKindOf(o.Op), RegionId: uint64(c.regionID(o.Region)), FromNodeId: c.Nodes[o.From].ID, ToNodeId: c.Nodes[o.To].ID, Gain: o.Worth,
		})
	}
	r := &c.Regions[d.Region]
	return proposal{decision: p, size: uint64(r.MB * 1e6), source: metasrv.NodeID(c.Nodes[r.Replicas[0]].ID), urgent: d.Policy != balance.PolicyBalance}
}

func decisionKindOf(op string) metasrvpb.DecisionKind {
	switch op {
	case balance.Lead:
		return metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER
	case balance.Split:
		return metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION
	}
	return metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA
}

var policyByName = map[string]metasrvpb.SchedulerPolicy{
	balance.PolicyBalance: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE,
	balance.PolicyRelief:  metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF,
	balance.PolicyRules:   metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES,
	balance.PolicySplit:   metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT,
}
