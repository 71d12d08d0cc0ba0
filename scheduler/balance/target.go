package balance

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Problem is a condition that the balancer can't fix, such as an unsatisfiable placement rule.
type Problem struct {
	// Policy is the affected policy, such as PolicyRules.
	Policy string
	// Why is the human-readable reason.
	Why string
}

// correctiveMove is a possible replica move that frees disk space or fixes a placement violation.
type correctiveMove struct {
	found    bool
	from, to int
	// region is an index into Cluster.Regions.
	region int
	effect placement.ChangeEffect
	// cost is the increase of the objective function, plus a penalty for the destination's disk
	// usage.
	cost float32
}

// isBetterThan reports whether t is preferable to other. It compares the violations fixed, then the
// violations added, and then the cost.
func (t *correctiveMove) isBetterThan(other *correctiveMove) bool {
	if !t.found || !other.found {
		return t.found
	}
	return cmp.Or(
		cmp.Compare(t.effect.Corrects, other.effect.Corrects), cmp.Compare(other.effect.Violates, t.effect.Violates),
		cmp.Compare(other.cost, t.cost),
	) > 0
}

// bestCorrectiveMove returns the best move for the region's replica on the given node, among the
// moves that pass filter. throttled reports whether the limit of concurrent copies blocked any of
// these moves.
func (p *plan) bestCorrectiveMove(region, from int, filter func(to int, v placement.ChangeEffect, l *loadDelta) bool) (best correctiveMove, throttled bool) {
	r := &p.cluster.Regions[region]
	l := p.replicaLoadDelta(r, slices.Index(r.Replicas, from))
	for to := range p.nodes {
		if !p.acceptsReplica(r, to) {
			continue
		}
		t := correctiveMove{found: true, region: region, from: from, to: to, effect: p.checkMove(r, from, to)}
		if !t.effect.Allowed() || !filter(to, t.effect, &l) {
			continue
		}
		if !p.isBelowCopyLimit(from, to) {
			throttled = true
			continue
		}
		if t.cost = diskUsagePenalty*float32(p.nodes[to].disk.usedFraction()) + p.loadShiftCost(from, to, &l); t.isBetterThan(&best) {
			best = t
		}
	}
	return best, throttled
}

// isBelowCopyLimit reports whether both nodes are below their limit of concurrent replica copies.
func (p *plan) isBelowCopyLimit(from, to int) bool {
	return p.nodes[from].copies < p.limits.Copies && p.nodes[to].copies < p.limits.Copies
}

// loadShiftCost returns the increase of the objective function when load l moves between the given
// nodes.
func (p *plan) loadShiftCost(from, to int, l *loadDelta) (cost float32) {
	if n := &p.nodes[to]; n.live {
		cost += l.cost(n, 1)
	}
	if n := &p.nodes[from]; n.live {
		cost += l.cost(n, -1)
	}
	return cost
}

// wouldOverload reports whether the node is already busier than the mean, and would exceed
// overloadThreshold with the additional load l.
func (p *plan) wouldOverload(node int, l *loadDelta) bool {
	n := &p.nodes[node]
	return n.live && (forecastMean(&n.load)+forecastMean(&l.load))/n.capacity > overloadThreshold && forecastMean(&n.deviation) > 0
}

// replicaLoadDelta returns the load that moving the given replica of r would shift to another node.
func (p *plan) replicaLoadDelta(r *Region, replica int) loadDelta {
	var o load.Outlook
	r.History.LastingOutlook(p.now, p.largeSwing, &o)
	return p.newLoadDelta(r, &o, p.cluster.replicaShare(r, replica))
}

// addMoveDecision records the replica move t as a decision of the plan.
func (p *plan) addMoveDecision(t *correctiveMove, policy, why string) {
	r := &p.cluster.Regions[t.region]
	l := p.replicaLoadDelta(r, slices.Index(r.Replicas, t.from))
	d := Decision{Policy: policy, Op: Move, Region: t.region, From: t.from, To: t.to, Why: why}
	p.addDecision(p.withUtilisation(d, &l), &l)
}

// addTransferDecision records the leader transfer t as a decision of the plan.
func (p *plan) addTransferDecision(t *leaderCandidate, policy, why string) {
	d := Decision{Policy: policy, Op: Lead, Region: t.region, From: t.from, To: t.to, Why: why}
	p.addDecision(p.withUtilisation(d, &t.delta), &t.delta)
}

// nodeID converts an index into Cluster.Nodes to the node's ID.
func (p *plan) nodeID(node int) uint64 { return p.cluster.Nodes[node].ID }
