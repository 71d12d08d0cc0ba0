package balance

import (
	"fmt"
	"slices"
)

// isTooSlowToLead reports whether n is so much slower than the other nodes that it should lead no
// regions.
func (n *Node) isTooSlowToLead() bool { return n.Speed > 0 && n.Speed <= minLeaderSpeed }

// rulesAllowLeader reports whether the placement rules of r allow its leader on the given node.
func (p *plan) rulesAllowLeader(r *Region, node int) bool {
	return len(r.Rules) == 0 || p.checkLeaderTransfer(r, node).Violates == 0
}

// competesForLeader reports whether both the given node and another node may lead r.
func (p *plan) competesForLeader(r *Region, node int) bool {
	isOtherCandidate := func(n int) bool { return n != node && p.rulesAllowLeader(r, n) }
	return p.rulesAllowLeader(r, node) && slices.ContainsFunc(r.Replicas, isOtherCandidate)
}

// computeLeaderRatios sets the leaderRatio of each node, assuming that all pending decisions
// complete.
func (p *plan) computeLeaderRatios() {
	leaders := make([]int, len(p.nodes))
	replicas := make([]int, len(p.nodes))
	count := func(r *Region, sign int) {
		for i, n := range r.Replicas {
			if p.cluster.Nodes[n].Live || !p.competesForLeader(r, n) {
				continue
			}
			replicas[n] += sign
			if i == 0 {
				leaders[n] += sign
			}
		}
	}
	for i := range p.cluster.Regions {
		count(&p.cluster.Regions[i], 1)
	}
	for _, d := range p.cluster.Pending {
		if d.Op == Split {
			continue
		}
		later := d.applyTo(p.cluster.Regions[d.Region])
		count(&p.cluster.Regions[d.Region], -1)
		count(&later, 1)
	}
	for n := range p.nodes {
		if leaders[n] > 0 {
			p.nodes[n].leaderRatio = float64(leaders[n]) / float64(max(leaders[n], replicas[n]))
		}
	}
}

// countLeaders adds r to the leader count of its leader's node. It also divides r among the nodes
// eligible to lead it, in proportion to capacity, and adds each fraction to that node's
// fairLeaderShare. A node that is not live keeps its leaders until a failover or a drain, so its
// leaderRatio is subtracted first.
func (p *plan) countLeaders(r *Region) {
	if len(r.Replicas) == 0 {
		return
	}
	p.nodes[r.Replicas[0]].leaders++
	weight := func(n int) float32 {
		if node := &p.cluster.Nodes[n]; !node.Live || node.isTooSlowToLead() || !p.rulesAllowLeader(r, n) {
			return 0
		}
		return max(p.nodes[n].capacity, 1e-9)
	}
	sum := float32(0)
	remainder := 1.0
	for _, n := range r.Replicas {
		sum += weight(n)
		if ratio := p.nodes[n].leaderRatio; ratio > 0 && p.rulesAllowLeader(r, n) {
			remainder = max(0, remainder-ratio)
		}
	}
	if sum == 0 {
		p.nodes[r.Replicas[0]].fairLeaderShare++
		return
	}
	for _, n := range r.Replicas {
		p.nodes[n].fairLeaderShare += remainder * float64(weight(n)/sum)
	}
}

// leaderSurplus returns the node's leader count minus its fair share.
func (n *node) leaderSurplus() float64 { return float64(n.leaders) - n.fairLeaderShare }

// balanceLeaderCounts evens out the leader counts, as far as the load allows. Even counts matter
// because leaders have unmeasured overhead, and because a node failure should affect few leaders.
//
// Transfers that also balance the load are planned first. Large imbalances are fixed before small
// ones, so that no leader is transferred twice.
func (p *plan) balanceLeaderCounts() {
	for _, maxCost := range []float32{0, p.leaderTransferPrice() / 2} {
		for _, gap := range []float64{2, 1} {
			for i := range p.cluster.Regions {
				p.transferSurplusLeader(i, gap, maxCost)
			}
		}
	}
}

// transferSurplusLeader transfers the region's leadership to the follower with the lowest leader
// surplus. The surpluses of the two nodes must differ by more than gap, and the objective function
// may rise by at most maxCost.
func (p *plan) transferSurplusLeader(region int, gap float64, maxCost float32) {
	r := &p.cluster.Regions[region]
	if p.frozenRegions[region] || len(r.Replicas) < 2 {
		return
	}
	from, to := r.Replicas[0], -1
	leader, slow := &p.nodes[from], p.cluster.Nodes[from].isTooSlowToLead()
	gap = max(gap, leaderImbalanceTolerance*leader.fairLeaderShare) + 0.01 // allow for rounding errors
	for _, n := range r.Replicas[1:] {
		switch difference := leader.leaderSurplus() - p.nodes[n].leaderSurplus(); {
		case !slow && (difference <= gap || difference <= 1.5*leader.fairLeaderShare && p.isLedByLoad(region, n)):
		case p.inLeaderCooldown(r, n), !p.mayLead(r, n):
		case !p.isBelowTransferLimit(from, n, maxLeaderTransfers):
			p.deferred = p.deferred || p.nodes[from].leaderCountTransfers+p.nodes[n].leaderCountTransfers > 0
		case to < 0 || p.nodes[n].leaderSurplus() < p.nodes[to].leaderSurplus():
			to = n
		}
	}
	if to < 0 || p.needsRepair(r) {
		return
	}
	t := p.transferCandidate(region, to)
	var why string
	switch {
	case slow && !p.wouldOverload(to, &t.delta):
		why = fmt.Sprintf("node %d has only %.0f %% of the speed of the others, so it gives up its leaders", p.nodeID(from), 100*p.cluster.Nodes[from].Speed)
	case !slow && (p.idle || p.loadShiftCost(from, to, &t.delta) <= maxCost && !p.raisesPeak(from, to, &t.delta)):
		why = fmt.Sprintf("node %d leads %d of the regions and node %d leads %d, while their fair shares are %.1f and %.1f",
			p.nodeID(from), leader.leaders, p.nodeID(to), p.nodes[to].leaders, leader.fairLeaderShare, p.nodes[to].fairLeaderShare)
	default:
		return
	}
	p.nodes[from].leaderCountTransfers++
	p.nodes[to].leaderCountTransfers++
	p.addTransferDecision(&t, PolicyBalance, why)
}

// isLedByLoad reports whether a leader transfer is left to load balancing, because it
// shifts reads. The exception is a transfer to a node that has just recovered.
func (p *plan) isLedByLoad(region, to int) bool {
	returned := p.cluster.Nodes[to].Returned
	return !p.idle && (returned == 0 || p.now-returned > p.limits.LeadRest) && p.mayHaveReads[region]
}

// mayLead reports whether balancing may transfer r's leadership to the given node.
func (p *plan) mayLead(r *Region, node int) bool {
	return !p.cluster.Nodes[node].isTooSlowToLead() && r.isOpenOn(node) && p.checkLeaderTransfer(r, node).Violates == 0
}

// isBelowTransferLimit reports whether both nodes have fewer than limit leader transfers in this
// plan.
func (p *plan) isBelowTransferLimit(from, to, limit int) bool {
	return p.nodes[from].transfers < limit && p.nodes[to].transfers < limit
}
