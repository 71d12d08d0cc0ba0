package balance

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// plan is the state of one planning run.
type plan struct {
	objective

	now     int64
	cluster *Cluster
	limits  Limits
	nodes   []node
	// frozenRegions marks the regions that this plan must not change any further.
	frozenRegions []bool
	// mayHaveReads marks the regions with reads or an unknown load. It saves passes over the
	// histories.
	mayHaveReads []bool
	// hotAndColdNodes lists the nodes that load balancing considers: the most and the least loaded
	// nodes.
	hotAndColdNodes []int
	moves           []*moveCandidate
	transfers       []*leaderCandidate
	// constraints is the placement checker. Its node usage reflects the decisions planned so far.
	constraints *placement.Cluster
	// heavyRegions contains the regions whose load is too high for any node. maxCapacity is the
	// largest capacity of a live node.
	heavyRegions map[*Region]heavyReplica
	maxCapacity  float32
	// idle means that all nodes have too little load for load balancing.
	idle bool
	// regionsByNode is nil until regionsOn needs it.
	regionsByNode [][]int
	// costBuffer is a reusable buffer for the costs of one move.
	costBuffer []float32

	decisions []Decision
	// deferred reports that some changes were postponed until the planned changes complete.
	deferred bool
	problems []Problem

	overloads []Overload
}

// Plan returns the changes whose benefit exceeds their cost, best first. deferred reports that
// further changes must wait for running replica copies to finish.
func Plan(now int64, c *Cluster) (decisions []Decision, deferred bool) {
	return newPlan(now, c).decide()
}

// newPlan starts a planning run. It plans the moves for full disks and placement violations, and
// scores the candidates for load balancing.
func newPlan(now int64, c *Cluster) *plan {
	p := &plan{
		now: now, cluster: c, limits: c.Limits.withDefaults(), constraints: c.toPlacementCluster(), heavyRegions: map[*Region]heavyReplica{},
		nodes: make([]node, len(c.Nodes)), frozenRegions: make([]bool, len(c.Regions)), mayHaveReads: make([]bool, len(c.Regions)),
	}
	p.largeBurst, p.largeSwing = largeBurstFraction*c.meanCapacity(), c.LargeSwing()
	p.computeNodeLoads()
	p.addSurges()
	p.initObjective()
	p.relieveFullDisks()
	p.fixViolations()
	p.adviseSplits(true)
	p.selectHotAndColdNodes()
	if !c.IgnoreLoad && !p.idle {
		p.listCandidates()
	}
	return p
}

// decide balances the load, then the leader counts, and then the disk usage.
func (p *plan) decide() (decisions []Decision, deferred bool) {
	p.balanceLoad()
	p.moves, p.transfers = nil, nil
	p.adviseSplits(false)
	p.diagnoseOverloads()
	p.balanceLeaderCounts()
	if !p.deferred {
		p.balanceOwnerCounts()
	}
	if !p.cluster.IgnoreLoad && !p.deferred {
		p.balanceDisks()
	}
	return p.decisions, p.deferred
}

// balanceLoad greedily adds the best move or leader transfer to the plan, until no candidate has a
// positive net gain.
func (p *plan) balanceLoad() {
	for {
		moves, throttled := p.bestMoves()
		p.deferred = p.deferred || throttled
		m, t := moves[0], p.bestTransfer()
		switch {
		case m != nil && (t == nil || m.gain >= leaderTransferBias*t.gain):
			d := Decision{Op: Move, Region: m.region, From: m.from, To: m.to, Others: m.rejectedAlternatives(moves[1:], t)}
			p.addDecision(p.withReason(d, &m.delta), &m.delta)
		case t != nil:
			d := Decision{Op: Lead, Region: t.region, From: t.from, To: t.to, Others: t.rejectedAlternatives(m)}
			p.addDecision(p.withReason(d, &t.delta), &t.delta)
		default:
			return
		}
	}
}

// addDecision adds d to the plan, and shifts its load from d.From to d.To. It then updates the
// gains of the remaining candidates.
func (p *plan) addDecision(d Decision, load *loadDelta) {
	r, from, to := &p.cluster.Regions[d.Region], d.From, d.To
	p.decisions, p.frozenRegions[d.Region] = append(p.decisions, d), true
	if r.Replicas[0] == from {
		p.nodes[from].leaders--
		p.nodes[to].leaders++
	}
	if d.Op == Lead {
		p.nodes[from].transfers++
		p.nodes[to].transfers++
	} else {
		p.nodes[from].latest += load.latest // until the copy is done
		p.nodes[from].copies++
		p.nodes[to].copies++
		p.nodes[from].fairLeaderShare -= 1 / float64(len(r.Replicas))
		p.nodes[to].fairLeaderShare += 1 / float64(len(r.Replicas))
		p.reserveDisk(d.Region, from, to)
		p.addThroughput(r, slices.Index(r.Replicas, from), from, -1)
		p.addThroughput(r, slices.Index(r.Replicas, from), to, 1)
	}
	p.nodes[from].add(load, -1)
	p.nodes[to].add(load, 1)
	p.nodes[from].updateDeviation(&p.evenUtilisation)
	p.nodes[to].updateDeviation(&p.evenUtilisation)
	p.updateCandidates(from, to)
}

// updateCandidates recomputes the gains after the load of nodes a and b has changed. It drops the
// candidates that can't affect the plan any more.
func (p *plan) updateCandidates(a, b int) {
	p.moves = slices.DeleteFunc(p.moves, func(m *moveCandidate) bool {
		// A move that waits for a copy only serves to set p.deferred.
		return p.frozenRegions[m.region] || p.deferred && p.nodes[m.from].copies >= p.limits.Copies
	})
	p.transfers = slices.DeleteFunc(p.transfers, func(t *leaderCandidate) bool {
		return p.frozenRegions[t.region] || !p.isBelowTransferLimit(t.from, t.to, maxLeaderTransfersForLoad)
	})
	var targets []int
	for k, n := range p.hotAndColdNodes {
		if n == a || n == b {
			targets = append(targets, k)
		}
	}
	for _, m := range p.moves {
		m.updateGain(p, a, b, targets)
	}
	for _, t := range p.transfers {
		if t.from == a || t.from == b || t.to == a || t.to == b {
			t.updateGain(p, 0)
		}
	}
}
