package regionsim

import (
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// isAutomatic reports whether metasrv, and not an operator, chose the target and the start of a
// procedure.
func isAutomatic(spec *storagepb.ProcedureSpec) bool {
	return spec.GetAutomatic() || spec.GetParentId() != 0
}

// isSteady reports whether a node has been able to report its replicas for some time. c.mu is held.
func (n *datanode) isSteady() bool {
	return n.canLead(0) && time.Since(n.disturbed) > simultaneousWindow
}

// checkNewReplica checks the target of a procedure that copies a replica. c.mu is held.
//
//   - Only the repair of a region's last copy may use a forbidden node, if there is no other.
//   - A decision overbooks no node. Repairs and drains do so only if no node has capacity left
//     beside the other copies of the same round.
//   - The copy is within the limits.
func (c *cluster) checkNewReplica(spec *storagepb.ProcedureSpec, ch choice, earlier state.View) {
	before := ch.before
	p, id, to := readPlan(before), spec.GetRegionId(), c.node(spec.GetTargetNodeId())
	t, region := p.region(id)
	others := slices.DeleteFunc(c.candidates(t.rules, before, earlier), func(node uint64) bool { return slices.Contains(nodesOf(region), node) })
	repairs := spec.GetAutomatic() && spec.GetDecisionId() == 0
	if !t.rules.allow(to) && (!repairs || len(others) > 0 || c.steadyCopies(region) > 1) {
		c.problem("region %d: a new replica is on the forbidden node %d: %v, with %d copies, and the free nodes %v: %v",
			id, to.id, spec, c.steadyCopies(region), others, t.rules)
	}
	if !isAutomatic(spec) {
		return
	}
	merges := strings.HasPrefix(spec.GetReason(), "merge regions") // it has no choice of nodes
	if reserved := p.promised[to.id].Plus(t.perReplica); !merges && to.isOverbooked(reserved, t.perReplica) {
		// The load of a node also uses its capacity, but clients only write.
		roomy := slices.DeleteFunc(others, func(node uint64) bool {
			return t.perReplica.WCUs > 0 || slices.ContainsFunc([]*plan{p, readPlan(earlier), readPlan(ch.round)}, func(p *plan) bool {
				return c.node(node).isOverbooked(p.promised[node].Plus(t.perReplica), t.perReplica)
			})
		})
		if spec.GetDecisionId() != 0 || len(roomy) > 0 {
			c.problem("region %d: a new replica overbooks node %d with %+v: %v; nodes %v have capacity left", id, to.id, reserved, spec, roomy)
		}
	}
	c.checkBudget(p, spec, before)
}

// steadyCopies returns the number of complete in-sync replicas of a region on steady nodes.
func (c *cluster) steadyCopies(record *storagepb.RegionRecord) (copies int) {
	i := slices.IndexFunc(c.regions, func(g *region) bool { return g.id == record.GetRegionId() })
	for _, r := range record.GetReplicas() {
		if i >= 0 && r.GetInSync() && c.node(r.GetNodeId()).isSteady() && c.regions[i].isComplete(r) {
			copies++
		}
	}
	return copies
}

// checkBudget checks that one more automatic copy stays within the limits that the operator has
// set. A copy counts only while data can flow. A restore may lose the limits.
func (c *cluster) checkBudget(p *plan, spec *storagepb.ProcedureSpec, before state.View) {
	settings, err := config.Of(before)
	if err != nil {
		panic(err)
	}
	if c.copyLimits == nil || !c.restored.IsZero() || !c.isSettled() || settings.GetMaintenance() != nil || machine.QuarantineRecord(before) != nil {
		return
	}
	ends := func(spec *storagepb.ProcedureSpec) []uint64 {
		_, region := p.region(spec.GetRegionId())
		return []uint64{leaderIn(region), spec.GetTargetNodeId()}
	}
	all, of := uint32(1), map[uint64]uint32{}
	for _, other := range p.copies {
		e := ends(other)
		hasSource := e[0] != 0 && c.node(e[0]).disk.replicas[other.GetRegionId()] != nil
		if isAutomatic(other) && hasSource && c.node(e[0]).isSteady() && c.node(e[1]).isSteady() {
			all++
			of[e[0]]++
			of[e[1]]++
		}
	}
	if limit := c.copyLimits.GetCopies(); limit > 0 && all > limit {
		c.problem("%d copies run in the cluster, above the limit of %d: %v after %v", all, limit, spec, p.copies)
	}
	for _, node := range ends(spec) {
		if limit := c.copyLimits.GetCopiesPerNode(); of[node] >= limit {
			c.problem("%d copies run from and to node %d, above the limit of %d: %v after %v", of[node]+1, node, limit, spec, p.copies)
		}
	}
}
