package balance

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/load"
)

// moveCandidate is a possible move of a replica to another node.
type moveCandidate struct {
	region, from int
	delta        loadDelta
	price        float32
	// relief is the decrease of the objective function when the replica leaves its node. costs[i]
	// is the increase when node plan.focus[i] receives the replica.
	relief float32
	costs  []float32
	// to is the best target node. gain is the improvement of the objective function by moving
	// there, minus price.
	to   int
	gain float32
}

// gainPerPrice returns the score by which moves are ranked. A node runs only a few copies at once,
// so this ratio balances the load faster than ranking by absolute gain.
func (m *moveCandidate) gainPerPrice() float32 { return m.gain / m.price }

// leaderCandidate is a possible leader transfer to a follower.
type leaderCandidate struct {
	region, from, to int
	// delta is the load that goes from the old leader to the new leader. It can be negative if
	// followers serve reads.
	delta loadDelta
	// gain is the improvement of the objective function, minus the price of a leader transfer.
	gain float32
}

// listCandidates lists the possible moves and leader transfers between the nodes in p.focus. It
// skips regions with a replica on a lost node.
func (p *plan) listCandidates() {
	in := make([]bool, len(p.nodes))
	for _, n := range p.focus {
		in[n] = true
	}
	moves, leads := newShortlist[moveCandidate](len(p.nodes)), newShortlist[leaderCandidate](len(p.nodes))
	var o load.Outlook
	for i, step := p.sampleRegions(); i < len(p.cluster.Regions); i += step {
		r := &p.cluster.Regions[i]
		if !p.changeable(i, in) {
			continue
		}
		r.History.Outlook(p.now, &o)
		for k, n := range r.Replicas {
			if in[n] && !p.inMoveCooldown(r, k) {
				p.addMove(moves, i, k, &o)
			}
			if k > 0 && (in[n] || in[r.Replicas[0]]) && !p.inLeaderCooldown(r, n) && p.mayLead(r, n) {
				p.addTransfer(leads, i, n, &o, in)
			}
		}
	}
	p.moves, p.transfers = moves.best(), leads.best()
}

// sampleRegions returns the index of the first region to examine, and the stride. The stride is 1
// unless the nodes in p.focus host about maxExaminedRegions regions or more. The first index
// rotates over time, so that successive plans examine different samples.
func (p *plan) sampleRegions() (first, step int) {
	near := min(len(p.cluster.Regions), int(float32(len(p.focus))*p.meanReplicas))
	step = 1 + near/maxExaminedRegions
	return int(p.now / deferredPeriod % int64(step)), step
}

// changeable reports whether a region may change now, and has a replica on a node in p.focus.
func (p *plan) changeable(region int, in []bool) bool {
	if p.busy[region] {
		return false
	}
	near := false
	for _, n := range p.cluster.Regions[region].Replicas {
		if !p.nodes[n].live {
			return false
		}
		near = near || in[n]
	}
	return near
}

func (p *plan) addMove(to *shortlist[moveCandidate], region, replica int, o *load.Outlook) {
	m := p.newMove(region, replica, o)
	if !to.admits(m.from, m.gain) {
		return
	}
	listed := m
	listed.costs = slices.Clone(m.costs)
	to.add(m.from, m.gain, &listed)
}

// newMove returns the candidate for moving the given replica. The result's costs slice aliases
// p.costs, so clone it before the next call.
func (p *plan) newMove(region, replica int, o *load.Outlook) moveCandidate {
	r := &p.cluster.Regions[region]
	l := p.cluster.replicaLoad(r, replica, o)
	m := moveCandidate{region: region, from: r.Replicas[replica], delta: newLoadDelta(&l), price: p.movePrice(r), costs: p.costs}
	m.relief = -p.cost(&p.nodes[m.from], &m.delta, -1)
	for k, n := range p.focus {
		m.costs[k] = p.cost(&p.nodes[n], &m.delta, 1)
	}
	m.chooseTarget(p)
	return m
}

// updateGain recomputes m.gain and m.to after the load of nodes a and b has changed.
func (m *moveCandidate) updateGain(p *plan, a, b int) {
	if p.busy[m.region] {
		return
	}
	if m.from == a || m.from == b {
		m.relief = -p.cost(&p.nodes[m.from], &m.delta, -1)
	}
	for k, n := range p.focus {
		if n == a || n == b {
			m.costs[k] = p.cost(&p.nodes[n], &m.delta, 1)
		}
	}
	m.chooseTarget(p)
}

// chooseTarget sets m.to to the node with the highest gain.
func (m *moveCandidate) chooseTarget(p *plan) {
	m.gain = 0
	for k, n := range p.focus {
		if gain := m.relief - m.costs[k] - m.price; gain > m.gain && p.mayMoveTo(&p.cluster.Regions[m.region], m.from, n) {
			m.gain, m.to = gain, n
		}
	}
}

// mayMoveTo reports whether balancing may move r's replica between the given nodes. A leader
// replica may not move to a node that is too slow to lead, unless r has no followers.
func (p *plan) mayMoveTo(r *Region, from, to int) bool {
	if n := &p.cluster.Nodes[to]; n.OnProbation || from == r.Replicas[0] && len(r.Replicas) > 1 && n.tooSlow() {
		return false
	}
	return p.acceptsReplica(r, to) && p.checkMove(r, from, to).Violates == 0
}

func (p *plan) addTransfer(all *shortlist[leaderCandidate], region, to int, o *load.Outlook, in []bool) {
	t := p.newTransfer(region, to, o)
	gives, gets := t.from, t.to
	if forecastMean(&t.delta.load) < 0 {
		gives, gets = gets, gives
	}
	node := gets
	if in[gives] {
		node = gives
	}
	if all.admits(node, t.gain) {
		listed := t
		all.add(node, t.gain, &listed)
	}
}

// transferOf returns the candidate for transferring the region's leadership to the given node.
func (p *plan) transferOf(region, to int) leaderCandidate {
	var o load.Outlook
	p.cluster.Regions[region].History.Outlook(p.now, &o)
	return p.newTransfer(region, to, &o)
}

func (p *plan) newTransfer(region, to int, o *load.Outlook) leaderCandidate {
	r := &p.cluster.Regions[region]
	l := r.weightedLoad(o, p.cluster.writeWeight()*float32(p.cluster.LeadWeight), float32(r.ReadShare(0)-r.ReadShare(1)))
	t := leaderCandidate{region: region, from: r.Replicas[0], to: to, delta: newLoadDelta(&l)}
	t.updateGain(p, t.from, to)
	return t
}

// movePrice returns the minimum gain that justifies moving a replica of r.
func (p *plan) movePrice(r *Region) float32 {
	return movePrice/p.meanReplicas + dataPrice*float32(r.MB)/p.meanMB
}

// leadPrice returns the minimum gain that justifies a leader transfer.
func (p *plan) leadPrice() float32 { return leadPrice / p.meanReplicas }

// updateGain recomputes t.gain after the load of nodes a and b has changed.
func (t *leaderCandidate) updateGain(p *plan, a, b int) {
	if t.from == a || t.from == b || t.to == a || t.to == b {
		t.gain = -p.shiftCost(t.from, t.to, &t.delta) - p.leadPrice()
	}
}

// bestMoves returns the moves with the highest ratio of gain to price, best first. waits reports
// whether the limit of concurrent copies blocked any move.
func (p *plan) bestMoves() (best [1 + maxAlternatives]*moveCandidate, waits bool) {
	for _, m := range p.moves {
		switch {
		case p.busy[m.region] || m.gain <= 0:
			continue
		case !p.mayCopy(m.from, m.to):
			waits = true
			continue
		}
		for i, b := range best {
			if b == nil || m.gainPerPrice() > b.gainPerPrice() {
				best[i], m = m, b
			}
			if m == nil {
				break
			}
		}
	}
	return best, waits
}

// bestTransfer returns the allowed leader transfer with the highest positive gain, or nil.
func (p *plan) bestTransfer() (best *leaderCandidate) {
	for _, t := range p.transfers {
		if p.mayTransfer(t.from, t.to, maxLoadTransfers) && !p.busy[t.region] && t.gain > 0 && (best == nil || t.gain > best.gain) {
			best = t
		}
	}
	return best
}
