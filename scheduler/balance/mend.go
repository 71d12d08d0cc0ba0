package balance

import (
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/scheduler/load"
)

// mostTargets is how many targets a plan compares for placement rules. In a large cluster, later
// plans go on with the other regions.
const mostTargets = 1 << 20

// mend changes the regions that break placement rules.
func (p *plan) mend() {
	rules, regions := p.urgent.rules, len(p.cluster.Regions)
	if len(rules) == 0 || p.cluster.IgnoreViolations {
		return
	}
	first, targets := 0, 0
	if regions > mostTargets/max(1, len(p.nodes)) {
		first = int(p.now / heldPeriod * 7919 % int64(regions))
	}
	for k := range regions {
		i := (first + k) % regions
		r := &p.cluster.Regions[i]
		if p.busy[i] || len(r.Rules) == 0 || p.waits(r) {
			continue
		}
		if slices.ContainsFunc(r.Rules, func(rule int) bool { return rules[rule].breaks(r.Replicas) > 0 }) {
			if targets > mostTargets {
				p.urgent.held = true
				continue
			}
			targets += len(r.Replicas) * len(p.nodes)
			if p.mendLeader(i) || p.mendReplicas(i) {
				continue
			}
		}
		for _, rule := range r.Rules {
			rules[rule].note(r.Replicas)
		}
	}
	for i := range rules {
		if rules[i].unmet > 0 {
			p.urgent.problems = append(p.urgent.problems, Problem{PolicyRules, rules[i].problem()})
		}
	}
}

// mendLeader lets a follower lead if fewer replicas break rules then. It returns false if there is
// no such follower.
func (p *plan) mendLeader(region int) bool {
	r := &p.cluster.Regions[region]
	best, most := 0, 0
	for i := 1; i < len(r.Replicas); i++ {
		mended, ok := p.follows(r, withLeader(r.Replicas, i))
		if ok && (mended > most || mended == most && mended > 0 && p.nodes[r.Replicas[i]].peak < p.nodes[r.Replicas[best]].peak) {
			best, most = i, mended
		}
	}
	if best == 0 {
		return false
	}
	from, to := r.Replicas[0], r.Replicas[best]
	if p.nodes[from].leads >= leadsAtOnce || p.nodes[to].leads >= leadsAtOnce {
		p.busy[region], p.urgent.held = true, true
		return true
	}
	d := Decision{Policy: PolicyRules, Op: Lead, Region: region, From: from, To: to, Why: p.whyMend(region, from, to)}
	p.nodes[from].leads++
	p.nodes[to].leads++
	var o load.Outlook
	r.History.Outlook(p.now, &o)
	t := p.newTransfer(region, to, &o)
	p.urgent.decisions = append(p.urgent.decisions, p.withUse(d, t.gives, t.gets, &t.part))
	p.shift(region, t.gives, t.gets, &t.part)
	return true
}

// mendReplicas moves a replica if fewer replicas break rules then. It returns false if no move
// helps.
func (p *plan) mendReplicas(region int) bool {
	best, waits := target{}, false
	for _, n := range p.cluster.Regions[region].Replicas {
		t, later := p.target(region, n, func(_, mended int) bool { return mended > 0 })
		waits = waits || later
		if t.better(&best) {
			best = t
		}
	}
	switch {
	case best.found:
		p.moveTo(&best, PolicyRules, p.whyMend(region, best.from, best.to))
	case waits:
		p.busy[region], p.urgent.held = true, true // it must not move for another reason meanwhile
	}
	return best.found || waits
}

// whyMend names the rule that a region breaks.
func (p *plan) whyMend(region, from, to int) string {
	replicas := p.cluster.Regions[region].Replicas
	for _, i := range p.cluster.Regions[region].Rules {
		switch rule := &p.urgent.rules[i]; {
		case rule.breaks(replicas) == 0:
		case !rule.fit[from]:
			return fmt.Sprintf("the rule %q asks for %s, and node %d has other labels than node %d", rule.Name, rule.Asks(), p.id(from), p.id(to))
		case rule.value != nil:
			return fmt.Sprintf("the rule %q spreads replicas over the label %s, and node %d shares the value %q with another replica",
				rule.Name, rule.Spread, p.id(from), p.cluster.Nodes[from].Labels[rule.Spread])
		}
	}
	return "a placement rule is broken"
}
