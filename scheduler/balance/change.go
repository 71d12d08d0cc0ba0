package balance

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/load"
)

// move is a replica that may move.
type move struct {
	region, from int
	part         part
	price        float32
	// relief is how much the objective falls if the replica leaves the node from. costs is how much
	// the objective rises if a node gets the replica, for each node of the focus.
	relief float32
	costs  []float32
	// to is the best target, and gain what the move there gains beyond its price.
	to   int
	gain float32
}

// worth is what decides between two moves. Nodes have few copies at once, so this evens the load
// sooner than the largest gain would.
func (m *move) worth() float32 { return m.gain / m.price }

// transfer is a follower that may lead.
type transfer struct {
	region, from, to int
	// part goes from the old leader to the new one. It can be negative if followers answer reads.
	part part
	// gain is what the transfer gains beyond its price.
	gain float32
}

// list lists the changes between the nodes of the focus. A region with a replica on a lost node
// waits until it is repaired.
func (p *plan) list() {
	in := make([]bool, len(p.nodes))
	for _, n := range p.focus {
		in[n] = true
	}
	moves, leads := newShortlist[move](len(p.nodes)), newShortlist[transfer](len(p.nodes))
	var o load.Outlook
	for i, step := p.sample(); i < len(p.cluster.Regions); i += step {
		r := &p.cluster.Regions[i]
		if !p.changeable(i, in) {
			continue
		}
		r.History.Outlook(p.now, &o)
		for k, n := range r.Replicas {
			if in[n] && !p.moveRests(r, k) {
				p.addMove(moves, i, k, &o)
			}
			if k > 0 && (in[n] || in[r.Replicas[0]]) && !p.leadRests(r, n) && p.mayLead(r, n) {
				p.addTransfer(leads, i, n, &o, in)
			}
		}
	}
	p.moves, p.leads = moves.best(), leads.best()
}

// sample returns the first region to look at, and the distance to the next one. A plan looks at all
// regions, unless very many have a replica in the focus. Then each plan looks at others.
func (p *plan) sample() (first, step int) {
	near := min(len(p.cluster.Regions), int(float32(len(p.focus))*p.replicas))
	step = 1 + near/lookedAt
	return int(p.now / heldPeriod % int64(step)), step
}

// changeable reports whether a region may change now, and has a replica in the focus.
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

func (p *plan) addMove(to *shortlist[move], region, replica int, o *load.Outlook) {
	m := p.newMove(region, replica, o)
	if !to.admits(m.from, m.gain) {
		return
	}
	listed := m
	listed.costs = slices.Clone(m.costs)
	to.add(m.from, m.gain, &listed)
}

// newMove returns a move whose costs are in p.costs.
func (p *plan) newMove(region, replica int, o *load.Outlook) move {
	r := &p.cluster.Regions[region]
	l := p.cluster.demand(r, replica, o)
	m := move{region: region, from: r.Replicas[replica], part: newPart(&l), price: p.movePrice(r), costs: p.costs}
	m.relief = -p.cost(&p.nodes[m.from], &m.part, -1)
	for k, n := range p.focus {
		m.costs[k] = p.cost(&p.nodes[n], &m.part, 1)
	}
	m.aim(p)
	return m
}

// rate calculates the gain again after the load of two nodes has changed.
func (m *move) rate(p *plan, a, b int) {
	if p.busy[m.region] {
		return
	}
	if m.from == a || m.from == b {
		m.relief = -p.cost(&p.nodes[m.from], &m.part, -1)
	}
	for k, n := range p.focus {
		if n == a || n == b {
			m.costs[k] = p.cost(&p.nodes[n], &m.part, 1)
		}
	}
	m.aim(p)
}

// aim chooses the best target.
func (m *move) aim(p *plan) {
	m.gain = 0
	for k, n := range p.focus {
		if gain := m.relief - m.costs[k] - m.price; gain > m.gain && p.mayGet(&p.cluster.Regions[m.region], m.from, n) {
			m.gain, m.to = gain, n
		}
	}
}

// mayGet reports whether the replica on from may move to a node, for another reason than a
// violation. A node that is too slow to lead gets no leader of a region that has followers.
func (p *plan) mayGet(r *Region, from, to int) bool {
	if n := &p.cluster.Nodes[to]; n.Unproven || from == r.Replicas[0] && len(r.Replicas) > 1 && n.tooSlow() {
		return false
	}
	return p.takes(r, to) && p.checkMove(r, from, to).Violates == 0
}

func (p *plan) addTransfer(all *shortlist[transfer], region, to int, o *load.Outlook, in []bool) {
	t := p.newTransfer(region, to, o)
	gives, gets := t.from, t.to
	if soon(&t.part.load) < 0 {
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

// transferOf returns the transfer by which a follower leads.
func (p *plan) transferOf(region, to int) transfer {
	var o load.Outlook
	p.cluster.Regions[region].History.Outlook(p.now, &o)
	return p.newTransfer(region, to, &o)
}

func (p *plan) newTransfer(region, to int, o *load.Outlook) transfer {
	r := &p.cluster.Regions[region]
	l := r.demand(o, p.cluster.writes()*float32(p.cluster.LeadWeight), float32(r.ReadShare(0)-r.ReadShare(1)))
	t := transfer{region: region, from: r.Replicas[0], to: to, part: newPart(&l)}
	t.rate(p, t.from, to)
	return t
}

// movePrice is what the move of a replica must gain to be worth it.
func (p *plan) movePrice(r *Region) float32 {
	return movePrice/p.replicas + dataPrice*float32(r.MB)/p.mb
}

// leadPrice is what a transfer must gain to be worth it.
func (p *plan) leadPrice() float32 { return leadPrice / p.replicas }

// rate calculates the gain again after the load of two nodes has changed.
func (t *transfer) rate(p *plan, a, b int) {
	if t.from == a || t.from == b || t.to == a || t.to == b {
		t.gain = -p.shiftCost(t.from, t.to, &t.part) - p.leadPrice()
	}
}

// bestMoves returns the moves that gain most for their price, the best first. waits means that a
// move must wait until copies have ended.
func (p *plan) bestMoves() (best [1 + alternatives]*move, waits bool) {
	for _, m := range p.moves {
		switch {
		case p.busy[m.region] || m.gain <= 0:
			continue
		case !p.mayCopy(m.from, m.to):
			waits = true
			continue
		}
		for i, b := range best {
			if b == nil || m.worth() > b.worth() {
				best[i], m = m, b
			}
			if m == nil {
				break
			}
		}
	}
	return best, waits
}

// bestTransfer returns the best transfer of a leader, or nil.
func (p *plan) bestTransfer() (best *transfer) {
	for _, t := range p.leads {
		if p.mayTransfer(t.from, t.to, leadsAtOnce) && !p.busy[t.region] && t.gain > 0 && (best == nil || t.gain > best.gain) {
			best = t
		}
	}
	return best
}
