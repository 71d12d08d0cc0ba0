package balance

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// mostTargets is how many targets a plan compares for violated constraints. In a large cluster,
// later plans go on with the other regions.
const mostTargets = 1 << 20

// mend changes the regions that violate placement rules, failure domains or reservations.
func (p *plan) mend() {
	if p.cluster.IgnoreViolations {
		return
	}
	regions, first, targets := len(p.cluster.Regions), 0, 0
	if regions > mostTargets/max(1, len(p.nodes)) {
		first = int(p.now / heldPeriod * 7919 % int64(regions))
	}
	left := newUnmet(p.cluster.Rules)
	for k := range regions {
		i := (first + k) % regions
		r := &p.cluster.Regions[i]
		if p.busy[i] || len(r.Replicas) == 0 || p.waits(r) {
			continue
		}
		placed := r.placed(0)
		violated := p.places.Violated(&placed)
		if r.Manual != 0 && p.now-r.Manual <= p.limits.MoveRest {
			violated &^= placement.Domains
		}
		if violated != 0 {
			if targets > mostTargets {
				p.held = true
				continue
			}
			targets += len(r.Replicas) * len(p.nodes)
			if p.mendLeader(i) || p.mendReplicas(i, violated) {
				continue
			}
		}
		left.note(p.places, &placed, r.Table, violated)
	}
	p.problems = append(p.problems, left.problems()...)
}

// mendLeader lets a follower lead if that corrects a rule. It returns false if there is no such
// follower.
func (p *plan) mendLeader(region int) bool {
	r := &p.cluster.Regions[region]
	followers := slices.DeleteFunc(slices.Clone(r.Replicas[1:]), func(n int) bool {
		v := p.checkLead(r, n)
		return v.Violates != 0 || v.Corrects == 0
	})
	if len(followers) == 0 {
		return false
	}
	if followers = slices.DeleteFunc(followers, func(n int) bool { return !r.opened(n) }); len(followers) == 0 {
		p.busy[region], p.held = true, true
		return true
	}
	from, to := r.Replicas[0], slices.MinFunc(followers, func(a, b int) int {
		return cmp.Or(cmp.Compare(p.nodes[a].peak, p.nodes[b].peak), cmp.Compare(p.nodes[a].leaders, p.nodes[b].leaders))
	})
	if !p.mayTransfer(from, to, handoversAtOnce) {
		p.busy[region], p.held = true, true
		return true
	}
	t := p.transferOf(region, to)
	p.leadTo(&t, PolicyRules, p.whyMend(&target{region: region, from: from, to: to, verdict: p.checkLead(r, to)}))
	return true
}

// mendReplicas moves a replica if that corrects a violated constraint. It returns false if no move
// helps. No node becomes crowded for the sake of failure domains.
func (p *plan) mendReplicas(region int, violated placement.Constraints) bool {
	best, waits := target{}, false
	for _, n := range p.cluster.Regions[region].Replicas {
		t, later := p.target(region, n, func(to int, v placement.Verdict, l *part) bool {
			corrects := v.Corrects & violated
			return corrects&^placement.Domains != 0 || corrects != 0 && !p.cluster.Nodes[to].Unproven && !p.crowds(to, l)
		})
		waits = waits || later
		if t.better(&best) {
			best = t
		}
	}
	switch {
	case best.found:
		p.moveTo(&best, PolicyRules, p.whyMend(&best))
	case waits:
		p.busy[region], p.held = true, true // it must not move for another reason meanwhile
	}
	return best.found || waits
}

// whyMend names the constraint that a change corrects.
func (p *plan) whyMend(t *target) string {
	placed, from, to := p.cluster.Regions[t.region].placed(0), p.id(t.from), p.id(t.to)
	for _, i := range placed.Rules {
		switch rule, corrects := &p.cluster.Rules[i], p.places.ViolatedRule(&placed, i)&t.verdict.Corrects; {
		case corrects == 0:
		case !p.places.Fits(i, t.from):
			return fmt.Sprintf("the rule %q asks for %s, and node %d has other labels than node %d", rule.Name, rule.Asks(), from, to)
		case corrects.Has(placement.SpreadRules):
			return fmt.Sprintf("the rule %q spreads replicas over the label %s, and node %d shares the value %q with another replica",
				rule.Name, rule.Spread, from, p.cluster.Nodes[t.from].Labels[rule.Spread])
		}
	}
	domain := "host"
	switch corrects := t.verdict.Corrects; {
	case corrects.Has(placement.Reservations):
		return fmt.Sprintf("more throughput is reserved on node %d than it can serve, and node %d has enough left", from, to)
	case corrects.Has(placement.Zones):
		domain = "zone"
	case corrects.Has(placement.Racks):
		domain = "rack"
	}
	return fmt.Sprintf("node %d shares its %s with another replica, and the region has none in the %[2]s of node %d", from, domain, to)
}
