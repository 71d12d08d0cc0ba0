package balance

import (
	"cmp"
	"fmt"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// unfixedViolations counts the regions with violations that a plan can't fix.
type unfixedViolations struct {
	rules []unmetRule
	// tooFewDomains counts the regions that use too few failure domains. overbooked counts the
	// regions on nodes whose reservations exceed their capacity.
	tooFewDomains, overbooked int
}

type unmetRule struct {
	*Rule
	regions int
	reason  string
	// obstacle caches the reason why the rule is unsatisfiable. The fields table and replicas are
	// the cache key.
	obstacle        string
	table, replicas int
}

func newUnfixedViolations(rules []Rule) *unfixedViolations {
	u := &unfixedViolations{rules: make([]unmetRule, len(rules))}
	for i := range rules {
		u.rules[i].Rule = &rules[i]
	}
	return u
}

// add counts the violations of r, which the plan could not fix.
func (u *unfixedViolations) add(c *placement.Cluster, r *placement.Region, table int, violated placement.Constraints) {
	if violated.HasAny(placement.FailureDomains) {
		u.tooFewDomains++
	}
	if violated.HasAny(placement.Reservations) {
		u.overbooked++
	}
	for _, i := range r.Rules {
		rule := &u.rules[i]
		if rule.table != table || rule.replicas != len(r.Replicas) {
			rule.obstacle, rule.table, rule.replicas = c.UnsatisfiableReason(r, i), table, len(r.Replicas)
		}
		if rule.obstacle != "" || violated != 0 && c.RuleViolations(r, i) != 0 {
			rule.regions++
			rule.reason = cmp.Or(rule.reason, rule.obstacle)
		}
	}
}

func (u *unfixedViolations) problems() (all []Problem) {
	add := func(count int, what string) {
		switch {
		case count == 1:
			all = append(all, Problem{PolicyRules, "1 region " + what})
		case count > 1:
			all = append(all, Problem{PolicyRules, fmt.Sprintf("%d regions %s", count, what)})
		}
	}
	for _, r := range u.rules {
		why := cmp.Or(r.reason, "the datanodes that it allows lack capacity, have a replica already, or break another rule")
		add(r.regions, fmt.Sprintf("can't follow the rule %q: %s", r.Name, why))
	}
	add(u.overbooked, "can't leave an overbooked datanode: no other datanode has enough capacity left")
	add(u.tooFewDomains, "can't use more zones, racks or hosts yet: the datanodes there have just returned, are busy, or lack capacity")
	return all
}
