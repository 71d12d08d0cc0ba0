package balance

import "fmt"

// tooSlow reports whether a node is so much slower than the others that it should lead nothing.
func (n *Node) tooSlow() bool { return n.Speed > 0 && n.Speed <= tooSlow }

// countLeaders adds the leader of a region to its node, and a fair part of it to each node with a
// replica.
func (p *plan) countLeaders(r *Region) {
	if len(r.Replicas) == 0 {
		return
	}
	p.nodes[r.Replicas[0]].leaders++
	weight := func(n int) float32 {
		if node := &p.cluster.Nodes[n]; !node.Live || node.tooSlow() || len(r.Rules) > 0 && p.checkLead(r, n).Violates != 0 {
			return 0
		}
		return max(p.nodes[n].capacity, 1e-9)
	}
	sum := float32(0)
	for _, n := range r.Replicas {
		sum += weight(n)
	}
	if sum == 0 {
		p.nodes[r.Replicas[0]].fair++
		return
	}
	for _, n := range r.Replicas {
		p.nodes[n].fair += float64(weight(n) / sum)
	}
}

// surplus returns how many more regions a node leads than is fair.
func (n *node) surplus() float64 { return float64(n.leaders) - n.fair }

// spreadLeaders evens the numbers of leaders, as far as the load allows it. Leading costs more than
// the loads of the regions show, and a failure should hit few leaders. It begins with the transfers
// that even the load too. Large differences come first, so that no leader takes a detour.
func (p *plan) spreadLeaders() {
	for _, dearest := range []float32{0, p.leadPrice() / 2} {
		for _, gap := range []float64{2, 1} {
			for i := range p.cluster.Regions {
				p.spreadLeader(i, gap, dearest)
			}
		}
	}
}

// spreadLeader lets the follower with the fewest leaders lead a region, if the surplus of its node
// is lower by more than gap, and if that raises the objective by dearest at most.
func (p *plan) spreadLeader(region int, gap float64, dearest float32) {
	r := &p.cluster.Regions[region]
	if p.busy[region] || len(r.Replicas) < 2 {
		return
	}
	from, to := r.Replicas[0], -1
	leader, slow := &p.nodes[from], p.cluster.Nodes[from].tooSlow()
	gap = max(gap, unevenLeaders*leader.fair) + 0.01 // the fair parts are rounded
	for _, n := range r.Replicas[1:] {
		// The load decides where regions that are read lead, unless a node has lost its leaders.
		returned := p.cluster.Nodes[n].Returned
		byLoad := !p.idle && (returned == 0 || p.now-returned > p.limits.LeadRest) && r.History.Present().Read > 0
		switch difference := leader.surplus() - p.nodes[n].surplus(); {
		case !slow && (difference <= gap || byLoad && difference <= 1.5*leader.fair):
		case p.leadRests(r, n), !p.mayLead(r, n):
		case !p.mayTransfer(from, n, handoversAtOnce):
			p.held = p.held || p.nodes[from].spread+p.nodes[n].spread > 0
		case to < 0 || p.nodes[n].surplus() < p.nodes[to].surplus():
			to = n
		}
	}
	if to < 0 || p.waits(r) {
		return
	}
	t := p.transferOf(region, to)
	var why string
	switch {
	case slow && !p.crowds(to, &t.part):
		why = fmt.Sprintf("node %d has only %.0f %% of the speed of the others, so it gives up its leaders", p.id(from), 100*p.cluster.Nodes[from].Speed)
	case !slow && (p.idle || p.shiftCost(from, to, &t.part) <= dearest):
		why = fmt.Sprintf("node %d leads %d regions and node %d leads %d, and their even parts are %.0f and %.0f",
			p.id(from), leader.leaders, p.id(to), p.nodes[to].leaders, leader.fair, p.nodes[to].fair)
	default:
		return
	}
	p.nodes[from].spread++
	p.nodes[to].spread++
	p.leadTo(&t, PolicyBalance, why)
}

// mayLead reports whether a follower may lead for another reason than a rule.
func (p *plan) mayLead(r *Region, node int) bool {
	return !p.cluster.Nodes[node].tooSlow() && r.opened(node) && p.checkLead(r, node).Violates == 0
}

// mayTransfer reports whether both nodes have fewer changes of leaders in this plan than a limit.
func (p *plan) mayTransfer(from, to, limit int) bool {
	return p.nodes[from].leads < limit && p.nodes[to].leads < limit
}
