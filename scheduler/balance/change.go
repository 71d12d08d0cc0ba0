package balance

import (
	"math"
	"slices"

	"github.com/metasrv/metasrv/scheduler/load"
)

// moveCandidate is a possible move of a replica to another node.
type moveCandidate struct {
	region, from int
	price        float32
	// sourceGain is the decrease of the objective function when the replica leaves its node.
	// targetCosts[i] is the increase when node plan.hotAndColdNodes[i] receives the replica,
	// without the penalty for overload.
	sourceGain  float32
	targetCosts []float32
	// to is the best target node. gain is the improvement of the objective function by moving
	// there, minus price.
	to   int
	gain float32
	// delta is large. It comes last, so that the other fields share a cache line.
	delta loadDelta
}

// gainPerPrice returns the benefit-to-cost ratio by which moves are ranked. Concurrent copies are
// limited, so several small, quick moves balance the load sooner than one large move.
func (m *moveCandidate) gainPerPrice() float32 { return m.gain / m.price }

// leaderCandidate is a possible leader transfer to a follower.
type leaderCandidate struct {
	region, from, to int
	// gain is the improvement of the objective function, minus the price of a leader transfer.
	gain float32
	// delta is the load that goes from the old leader to the new leader. It can be negative if
	// followers serve reads.
	delta loadDelta
}

// listCandidates lists the possible moves and leader transfers between the nodes in
// p.hotAndColdNodes. It skips regions with a replica on a lost node.
func (p *plan) listCandidates() {
	inFocus := make([]bool, len(p.nodes))
	for _, n := range p.hotAndColdNodes {
		inFocus[n] = true
	}
	moves, leads := newShortlist[moveCandidate](len(p.nodes)), newShortlist[leaderCandidate](len(p.nodes))
	var o load.Outlook
	for i, step := p.sampleRegions(); i < len(p.cluster.Regions); i += step {
		r := &p.cluster.Regions[i]
		if !p.isCandidateRegion(i, inFocus) {
			continue
		}
		r.History.LastingOutlook(p.now, p.largeSwing, &o)
		for k, n := range r.Replicas {
			if inFocus[n] && !p.inMoveCooldown(r, k) {
				p.addMoveCandidate(moves, i, k, &o)
			}
			if k > 0 && (inFocus[n] || inFocus[r.Replicas[0]]) && !p.inLeaderCooldown(r, n) && p.mayLead(r, n) {
				p.addTransferCandidate(leads, i, n, &o, inFocus)
			}
		}
	}
	p.moves, p.transfers = moves.best(), leads.best()
}

// sampleRegions returns the index of the first region to examine, and the stride. The stride is 1
// unless the nodes in p.hotAndColdNodes host about maxExaminedRegions regions or more. The first
// index changes over time, so that successive plans examine different samples.
func (p *plan) sampleRegions() (first, step int) {
	near := min(len(p.cluster.Regions), int(float32(len(p.hotAndColdNodes))*p.meanReplicas))
	step = 1 + near/maxExaminedRegions
	// Multiples of the golden ratio soon reach every index, at any interval between plans.
	_, fraction := math.Modf(math.Abs(float64(p.now/deferredPlanInterval)) * math.Phi)
	return int(fraction * float64(step)), step
}

// isCandidateRegion reports whether a region may change now, and has a replica on a node in
// p.hotAndColdNodes.
func (p *plan) isCandidateRegion(region int, inFocus []bool) bool {
	if p.frozenRegions[region] {
		return false
	}
	near := false
	for _, n := range p.cluster.Regions[region].Replicas {
		if !p.nodes[n].live {
			return false
		}
		near = near || inFocus[n]
	}
	return near
}

func (p *plan) addMoveCandidate(all *shortlist[moveCandidate], region, replica int, o *load.Outlook) {
	r := &p.cluster.Regions[region]
	m := moveCandidate{region: region, from: r.Replicas[replica], price: p.movePrice(r), targetCosts: p.costBuffer}
	m.delta = p.newLoadDelta(r, o, p.cluster.replicaShare(r, replica))
	m.sourceGain = -m.delta.cost(&p.nodes[m.from], -1)
	for k, n := range p.hotAndColdNodes {
		m.targetCosts[k] = m.delta.imbalanceCost(&p.nodes[n], 1)
	}
	floor := max(0, all.minGain[m.from])
	if m.chooseTarget(p, floor); m.gain > floor {
		listed := m
		listed.targetCosts = slices.Clone(m.targetCosts)
		all.add(m.from, m.gain, &listed)
	}
}

// updateGain recomputes m.gain and m.to after the load of nodes a and b has changed. targets has
// their positions in p.hotAndColdNodes.
func (m *moveCandidate) updateGain(p *plan, a, b int, targets []int) {
	if m.from == a || m.from == b {
		m.sourceGain = -m.delta.cost(&p.nodes[m.from], -1)
	}
	// The choice stands unless one of its nodes has changed, or a or b is now at least as good.
	outdated := m.from == a || m.from == b || m.to == a || m.to == b
	for _, k := range targets {
		n := p.hotAndColdNodes[k]
		m.targetCosts[k] = m.delta.imbalanceCost(&p.nodes[n], 1)
		outdated = outdated || m.sourceGain-m.targetCosts[k]-m.price >= m.gain && p.mayMoveTo(&p.cluster.Regions[m.region], m.from, n)
	}
	if outdated {
		m.chooseTarget(p, 0)
	}
}

// chooseTarget sets m.to to the node with the highest gain above floor. Without such a node, m.gain
// is floor.
func (m *moveCandidate) chooseTarget(p *plan, floor float32) {
	m.gain = floor
	for k, n := range p.hotAndColdNodes {
		gain := m.sourceGain - m.targetCosts[k] - m.price
		if gain <= m.gain || !p.mayMoveTo(&p.cluster.Regions[m.region], m.from, n) {
			continue
		}
		if gain -= m.delta.overloadCost(&p.nodes[n], 1, load.Points); gain > m.gain && p.objectionTo(Move, m.from, n, &m.delta, m.price) == "" {
			m.gain, m.to = gain, n
		}
	}
}

// mayMoveTo reports whether balancing may move r's replica between the given nodes now.
func (p *plan) mayMoveTo(r *Region, from, to int) bool {
	return p.objectionToTarget(r, from, to) == "" && p.isEligibleTarget(r, from, to)
}

// isEligibleTarget reports whether a node can take r's replica, whatever its load. The leader of a
// region with followers may not move to a node that is too slow to lead.
func (p *plan) isEligibleTarget(r *Region, from, to int) bool {
	if n := &p.cluster.Nodes[to]; n.OnProbation || from == r.Replicas[0] && len(r.Replicas) > 1 && n.isTooSlowToLead() {
		return false
	}
	return p.acceptsReplica(r, to) && p.checkMove(r, from, to).Violates == 0
}

func (p *plan) addTransferCandidate(all *shortlist[leaderCandidate], region, to int, o *load.Outlook, inFocus []bool) {
	t := p.newTransferCandidate(region, to, o)
	gives, gets := t.from, t.to
	if forecastMean(&t.delta.load) < 0 {
		gives, gets = gets, gives
	}
	node := gets
	if inFocus[gives] {
		node = gives
	}
	t.updateGain(p, max(0, all.minGain[node]))
	if t.gain > -p.leaderTransferPrice() && all.wouldAccept(node, t.gain) {
		listed := t
		all.add(node, t.gain, &listed)
	}
}

// transferCandidate returns the candidate for transferring the region's leadership to the given
// node, without its gain.
func (p *plan) transferCandidate(region, to int) leaderCandidate {
	var o load.Outlook
	p.cluster.Regions[region].History.LastingOutlook(p.now, p.largeSwing, &o)
	return p.newTransferCandidate(region, to, &o)
}

func (p *plan) newTransferCandidate(region, to int, o *load.Outlook) leaderCandidate {
	r := &p.cluster.Regions[region]
	return leaderCandidate{region: region, from: r.Replicas[0], to: to, delta: p.newLoadDelta(r, o, p.cluster.leadershipShare(r))}
}

// movePrice returns the minimum gain that justifies moving a replica of r.
func (p *plan) movePrice(r *Region) float32 {
	price := movePrice/p.meanReplicas + moveSizePrice*float32(r.MB)/p.meanMB
	if r.Moved != 0 && p.now-r.Moved < CooldownsUntilSettled*p.limits.MoveRest {
		return repeatFactor * price
	}
	return price
}

// leaderTransferPrice returns the minimum gain that justifies a leader transfer.
func (p *plan) leaderTransferPrice() float32 { return leaderTransferPrice / p.meanReplicas }

// updateGain computes t.gain. An objection lowers a gain above floor to 0.
func (t *leaderCandidate) updateGain(p *plan, floor float32) {
	t.gain = -p.loadShiftCost(t.from, t.to, &t.delta) - p.leaderTransferPrice()
	if t.gain > floor && p.objectionTo(Lead, t.from, t.to, &t.delta, p.leaderTransferPrice()) != "" {
		t.gain = 0
	}
}

// bestMoves returns the moves with the highest ratio of gain to price, best first. throttled
// reports whether the limit of concurrent copies blocked any move.
func (p *plan) bestMoves() (best [1 + maxAlternatives]*moveCandidate, throttled bool) {
	for _, m := range p.moves {
		switch {
		case p.frozenRegions[m.region] || m.gain <= 0:
			continue
		case !p.isBelowCopyLimit(m.from, m.to):
			throttled = true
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
	return best, throttled
}

// bestTransfer returns the allowed leader transfer with the highest positive gain, or nil.
func (p *plan) bestTransfer() (best *leaderCandidate) {
	for _, t := range p.transfers {
		if p.isBelowTransferLimit(t.from, t.to, maxLeaderTransfersForLoad) && !p.frozenRegions[t.region] && t.gain > 0 && (best == nil || t.gain > best.gain) {
			best = t
		}
	}
	return best
}
