package balance

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Problem is something that no change of a plan can fix, such as a placement rule that can't be
// followed.
type Problem struct {
	// Policy is the policy that can't do its work.
	Policy string
	// Why is the human-readable reason.
	Why string
}

// target is a destination for a replica that moves because of disk space or a violation.
type target struct {
	found    bool
	from, to int
	// region is the region of the replica.
	region int
	effect placement.Effect
	// cost is the rise of the objective, plus a penalty for the disk usage.
	cost float32
}

// better reports whether a target corrects more than another one, violates less, or costs less.
func (t *target) better(than *target) bool {
	if !t.found || !than.found {
		return t.found
	}
	return cmp.Or(
		cmp.Compare(t.effect.Corrects, than.effect.Corrects), cmp.Compare(than.effect.Violates, t.effect.Violates),
		cmp.Compare(than.cost, t.cost),
	) > 0
}

// bestTarget returns the best node for the replica on from, among the nodes that wanted accepts.
// waits means that there is one, but that copies must end first.
func (p *plan) bestTarget(region, from int, wanted func(to int, v placement.Effect, l *loadDelta) bool) (best target, waits bool) {
	r := &p.cluster.Regions[region]
	l := p.deltaOf(r, slices.Index(r.Replicas, from))
	for to := range p.nodes {
		if !p.acceptsReplica(r, to) {
			continue
		}
		t := target{found: true, region: region, from: from, to: to, effect: p.checkMove(r, from, to)}
		if !t.effect.Allowed() || !wanted(to, t.effect, &l) {
			continue
		}
		if !p.mayCopy(from, to) {
			waits = true
			continue
		}
		if t.cost = usedDiskPrice*float32(p.nodes[to].disk.usedFraction()) + p.shiftCost(from, to, &l); t.better(&best) {
			best = t
		}
	}
	return best, waits
}

// mayCopy reports whether both nodes can take part in one more copy.
func (p *plan) mayCopy(from, to int) bool {
	return p.nodes[from].copies < p.limits.Copies && p.nodes[to].copies < p.limits.Copies
}

// shiftCost returns by how much the objective rises if a load goes from one node to another.
func (p *plan) shiftCost(from, to int, l *loadDelta) (cost float32) {
	if n := &p.nodes[to]; n.live {
		cost += p.cost(n, l, 1)
	}
	if n := &p.nodes[from]; n.live {
		cost += p.cost(n, l, -1)
	}
	return cost
}

// wouldOverload reports whether a node is busier than the mean, and l would raise it above
// overloadThreshold.
func (p *plan) wouldOverload(node int, l *loadDelta) bool {
	n := &p.nodes[node]
	return n.live && (forecastMean(&n.load)+forecastMean(&l.load))/n.capacity > overloadThreshold && forecastMean(&n.deviation) > 0
}

// deltaOf returns the load that moves with a replica.
func (p *plan) deltaOf(r *Region, replica int) loadDelta {
	var o load.Outlook
	r.History.Outlook(p.now, &o)
	v := p.cluster.replicaLoad(r, replica, &o)
	return newLoadDelta(&v)
}

// decideMove adds the decision to move a replica to the plan.
func (p *plan) decideMove(t *target, policy, why string) {
	r := &p.cluster.Regions[t.region]
	l := p.deltaOf(r, slices.Index(r.Replicas, t.from))
	d := Decision{Policy: policy, Op: Move, Region: t.region, From: t.from, To: t.to, Why: why}
	p.addDecision(p.withUtilisation(d, &l), &l)
}

// decideTransfer adds the decision to transfer a leader to the plan.
func (p *plan) decideTransfer(t *leaderCandidate, policy, why string) {
	d := Decision{Policy: policy, Op: Lead, Region: t.region, From: t.from, To: t.to, Why: why}
	p.addDecision(p.withUtilisation(d, &t.delta), &t.delta)
}

// nodeID returns the ID of the node with an index.
func (p *plan) nodeID(node int) uint64 { return p.cluster.Nodes[node].ID }
