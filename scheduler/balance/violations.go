package balance

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// maxEvaluatedMoves limits how many replica and destination pairs one plan evaluates to fix
// violations. The remaining regions are left to later plans.
const maxEvaluatedMoves = 1 << 20

// fixViolations plans moves and leader transfers for the regions that violate placement rules,
// failure domains or reservations.
func (p *plan) fixViolations() {
	if p.cluster.IgnoreViolations {
		return
	}
	regions, first, targets := len(p.cluster.Regions), 0, 0
	if regions > maxEvaluatedMoves/max(1, len(p.nodes)) {
		first = int(p.now / deferredPlanInterval * 7919 % int64(regions))
	}
	left := newUnfixedViolations(p.cluster.Rules)
	for k := range regions {
		i := (first + k) % regions
		r := &p.cluster.Regions[i]
		if p.frozenRegions[i] || len(r.Replicas) == 0 || p.needsRepair(r) {
			continue
		}
		placed := r.toPlacementRegion(0)
		violated := p.constraints.Violations(&placed)
		if r.Manual != 0 && p.now-r.Manual <= p.limits.MoveRest {
			violated &^= placement.FailureDomains
		}
		if violated != 0 {
			if targets > maxEvaluatedMoves {
				p.deferred = true
				continue
			}
			targets += len(r.Replicas) * len(p.nodes)
			if p.fixLeaderViolation(i) || p.fixReplicaViolation(i, violated) {
				continue
			}
		}
		left.add(p.constraints, &placed, r.Table, violated)
	}
	p.problems = append(p.problems, left.problems()...)
}

// fixLeaderViolation transfers the leadership to a follower if that fixes a violated rule. It
// returns false if there is no such follower.
func (p *plan) fixLeaderViolation(region int) bool {
	r := &p.cluster.Regions[region]
	followers := slices.DeleteFunc(slices.Clone(r.Replicas[1:]), func(n int) bool {
		v := p.checkLeaderTransfer(r, n)
		return v.Violates != 0 || v.Corrects == 0
	})
	if len(followers) == 0 {
		return false
	}
	if followers = slices.DeleteFunc(followers, func(n int) bool { return !r.isOpenOn(n) }); len(followers) == 0 {
		p.frozenRegions[region], p.deferred = true, true
		return true
	}
	from, to := r.Replicas[0], slices.MinFunc(followers, func(a, b int) int {
		return cmp.Or(cmp.Compare(p.nodes[a].peak, p.nodes[b].peak), cmp.Compare(p.nodes[a].leaders, p.nodes[b].leaders))
	})
	if !p.isBelowTransferLimit(from, to, maxLeaderTransfers) {
		p.frozenRegions[region], p.deferred = true, true
		return true
	}
	t := p.transferCandidate(region, to)
	p.addTransferDecision(&t, PolicyRules, p.describeFix(&correctiveMove{region: region, from: from, to: to, effect: p.checkLeaderTransfer(r, to)}))
	return true
}

// fixReplicaViolation plans a replica move that fixes one of the violated constraints. It returns
// false if no move helps. A move that only improves failure domains must not overload its
// destination.
func (p *plan) fixReplicaViolation(region int, violated placement.Constraints) bool {
	best, throttled := correctiveMove{}, false
	for _, n := range p.cluster.Regions[region].Replicas {
		t, later := p.bestCorrectiveMove(region, n, func(to int, v placement.ChangeEffect, l *loadDelta) bool {
			corrects := v.Corrects & violated
			return corrects&^placement.FailureDomains != 0 || corrects != 0 && !p.cluster.Nodes[to].OnProbation && !p.wouldOverload(to, l)
		})
		throttled = throttled || later
		if t.isBetterThan(&best) {
			best = t
		}
	}
	switch {
	case best.found:
		p.addMoveDecision(&best, PolicyRules, p.describeFix(&best))
	case throttled:
		p.frozenRegions[region], p.deferred = true, true // block other moves until the fix can start
	}
	return best.found || throttled
}

// describeFix returns the human-readable reason for t: the violation that it fixes.
func (p *plan) describeFix(t *correctiveMove) string {
	placed, from, to := p.cluster.Regions[t.region].toPlacementRegion(0), p.nodeID(t.from), p.nodeID(t.to)
	for _, i := range placed.Rules {
		switch rule, corrects := &p.cluster.Rules[i], p.constraints.RuleViolations(&placed, i)&t.effect.Corrects; {
		case corrects == 0:
		case !p.constraints.NodeMatchesRule(i, t.from):
			return fmt.Sprintf("the rule %q asks for %s, and node %d has other labels than node %d", rule.Name, rule.FormatConditions(), from, to)
		case corrects.HasAny(placement.SpreadRules):
			return fmt.Sprintf("the rule %q spreads replicas over the label %s, and node %d shares the value %q with another replica",
				rule.Name, rule.Spread, from, p.cluster.Nodes[t.from].Labels[rule.Spread])
		}
	}
	domain := "host"
	switch corrects := t.effect.Corrects; {
	case corrects.HasAny(placement.Reservations):
		return fmt.Sprintf("more throughput is reserved on node %d than it can serve, and node %d has enough left", from, to)
	case corrects.HasAny(placement.Zones):
		domain = "zone"
	case corrects.HasAny(placement.Racks):
		domain = "rack"
	}
	return fmt.Sprintf("node %d shares its %s with another replica, and the region has none in the %[2]s of node %d", from, domain, to)
}
