package balance

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Problem is something that no change of a plan can mend, such as a placement rule that can't be
// followed.
type Problem struct {
	// Policy is the policy that can't do its work.
	Policy string
	// Why is for people.
	Why string
}

// target is a node to which a replica can move for another reason than its load.
type target struct {
	found    bool
	from, to int
	// region is the region of the replica.
	region  int
	verdict placement.Verdict
	// cost is by how much the objective rises, and a price for the used part of the disk.
	cost float32
}

// better reports whether a target corrects more than another one, violates less, or costs less.
func (t *target) better(than *target) bool {
	if !t.found || !than.found {
		return t.found
	}
	return cmp.Or(
		cmp.Compare(t.verdict.Corrects, than.verdict.Corrects), cmp.Compare(than.verdict.Violates, t.verdict.Violates),
		cmp.Compare(than.cost, t.cost),
	) > 0
}

// target returns the best node for the replica on from, among the nodes that wanted accepts. waits
// means that there is one, but that copies must end first.
func (p *plan) target(region, from int, wanted func(to int, v placement.Verdict, l *part) bool) (best target, waits bool) {
	r := &p.cluster.Regions[region]
	l := p.partOf(r, slices.Index(r.Replicas, from))
	for to := range p.nodes {
		if !p.takes(r, to) {
			continue
		}
		t := target{found: true, region: region, from: from, to: to, verdict: p.checkMove(r, from, to)}
		if !t.verdict.Allowed() || !wanted(to, t.verdict, &l) {
			continue
		}
		if !p.mayCopy(from, to) {
			waits = true
			continue
		}
		if t.cost = usedDiskPrice*float32(p.nodes[to].disk.share()) + p.shiftCost(from, to, &l); t.better(&best) {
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
func (p *plan) shiftCost(from, to int, l *part) (cost float32) {
	if n := &p.nodes[to]; n.live {
		cost += p.cost(n, l, 1)
	}
	if n := &p.nodes[from]; n.live {
		cost += p.cost(n, l, -1)
	}
	return cost
}

// crowds reports whether a node would be crowded with a load, and busier than the mean.
func (p *plan) crowds(node int, l *part) bool {
	n := &p.nodes[node]
	return n.live && (soon(&n.load)+soon(&l.load))/n.capacity > crowded && soon(&n.above) > 0
}

// partOf returns what a replica loads its node with.
func (p *plan) partOf(r *Region, replica int) part {
	var o load.Outlook
	r.History.Outlook(p.now, &o)
	v := p.cluster.demand(r, replica, &o)
	return newPart(&v)
}

// moveTo decides on a move.
func (p *plan) moveTo(t *target, policy, why string) {
	r := &p.cluster.Regions[t.region]
	l := p.partOf(r, slices.Index(r.Replicas, t.from))
	d := Decision{Policy: policy, Op: Move, Region: t.region, From: t.from, To: t.to, Why: why}
	p.take(p.withUse(d, &l), &l)
}

// leadTo decides on a transfer.
func (p *plan) leadTo(t *transfer, policy, why string) {
	d := Decision{Policy: policy, Op: Lead, Region: t.region, From: t.from, To: t.to, Why: why}
	p.take(p.withUse(d, &t.part), &t.part)
}

// id returns what names a node in reasons.
func (p *plan) id(node int) uint64 { return p.cluster.Nodes[node].ID }
