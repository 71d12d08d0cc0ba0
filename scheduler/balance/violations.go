package balance

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// maxTargets limits how many replica and destination pairs one plan evaluates to fix violations.
// The remaining regions are left to later plans.
const maxTargets = 1 << 20

// fixViolations plans moves and leader transfers for the regions that violate placement rules,
// failure domains or reservations.
func (p *plan) fixViolations() {
	if p.cluster.IgnoreViolations {
		return
	}
	regions, first, targets := len(p.cluster.Regions), 0, 0
	if regions > maxTargets/max(1, len(p.nodes)) {
		first = int(p.now / deferredPeriod * 7919 % int64(regions))
	}
	left := newUnfixedViolations(p.cluster.Rules)
	for k := range regions {
		i := (first + k) % regions
		r := &p.cluster.Regions[i]
		if p.busy[i] || len(r.Replicas) == 0 || p.needsRepair(r) {
			continue
		}
		placed := r.forPlacement(0)
		violated := p.constraints.Violated(&placed)
		if r.Manual != 0 && p.now-r.Manual <= p.limits.MoveRest {
			violated &^= placement.Domains
		}
		if violated != 0 {
			if targets > maxTargets {
				p.deferred = true
				continue
			}
			targets += len(r.Replicas) * len(p.nodes)
			if p.fixLeader(i) || p.fixReplicas(i, violated) {
				continue
			}
		}
		left.add(p.constraints, &placed, r.Table, violated)
	}
	p.problems = append(p.problems, left.problems()...)
}

// fixLeader transfers the leadership to a follower if that fixes a violated rule. It returns false
// if there is no such follower.
func (p *plan) fixLeader(region int) bool {
	r := &p.cluster.Regions[region]
	followers := slices.DeleteFunc(slices.Clone(r.Replicas[1:]), func(n int) bool {
		v := p.checkLead(r, n)
		return v.Violates != 0 || v.Corrects == 0
	})
	if len(followers) == 0 {
		return false
	}
	if followers = slices.DeleteFunc(followers, func(n int) bool { return !r.opened(n) }); len(followers) == 0 {
		p.busy[region], p.deferred = true, true
		return true
	}
	from, to := r.Replicas[0], slices.MinFunc(followers, func(a, b int) int {
		return cmp.Or(cmp.Compare(p.nodes[a].peak, p.nodes[b].peak), cmp.Compare(p.nodes[a].leaders, p.nodes[b].leaders))
	})
	if !p.mayTransfer(from, to, maxTransfers) {
		p.busy[region], p.deferred = true, true
		return true
	}
	t := p.transferOf(region, to)
	p.decideTransfer(&t, PolicyRules, p.fixReason(&target{region: region, from: from, to: to, effect: p.checkLead(r, to)}))
	return true
}

// fixReplicas plans a replica move that fixes one of the violated constraints. It returns false if
// no move helps. A move that only improves failure domains must not overload its destination.
func (p *plan) fixReplicas(region int, violated placement.Constraints) bool {
	best, waits := target{}, false
	for _, n := range p.cluster.Regions[region].Replicas {
		t, later := p.bestTarget(region, n, func(to int, v placement.Effect, l *loadDelta) bool {
			corrects := v.Corrects & violated
			return corrects&^placement.Domains != 0 || corrects != 0 && !p.cluster.Nodes[to].OnProbation && !p.wouldOverload(to, l)
		})
		waits = waits || later
		if t.better(&best) {
			best = t
		}
	}
	switch {
	case best.found:
		p.decideMove(&best, PolicyRules, p.fixReason(&best))
	case waits:
		p.busy[region], p.deferred = true, true // block other moves until the fix can start
	}
	return best.found || waits
}

// fixReason returns the human-readable reason for t: the violation that it fixes.
func (p *plan) fixReason(t *target) string {
	placed, from, to := p.cluster.Regions[t.region].forPlacement(0), p.nodeID(t.from), p.nodeID(t.to)
	for _, i := range placed.Rules {
		switch rule, corrects := &p.cluster.Rules[i], p.constraints.ViolatedRule(&placed, i)&t.effect.Corrects; {
		case corrects == 0:
		case !p.constraints.Fits(i, t.from):
			return fmt.Sprintf("the rule %q asks for %s, and node %d has other labels than node %d", rule.Name, rule.Asks(), from, to)
		case corrects.Has(placement.SpreadRules):
			return fmt.Sprintf("the rule %q spreads replicas over the label %s, and node %d shares the value %q with another replica",
				rule.Name, rule.Spread, from, p.cluster.Nodes[t.from].Labels[rule.Spread])
		}
	}
	domain := "host"
	switch corrects := t.effect.Corrects; {
	case corrects.Has(placement.Reservations):
		return fmt.Sprintf("more throughput is reserved on node %d than it can serve, and node %d has enough left", from, to)
	case corrects.Has(placement.Zones):
		domain = "zone"
	case corrects.Has(placement.Racks):
		domain = "rack"
	}
	return fmt.Sprintf("node %d shares its %s with another replica, and the region has none in the %[2]s of node %d", from, domain, to)
}
