package balance

import (
	"cmp"
	"fmt"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// unmet counts the regions that no change of a plan corrects.
type unmet struct {
	rules []unmetRule
	// crowded counts the regions that use too few failure domains, and overbooked those on a node
	// on which too much is reserved.
	crowded, overbooked int
}

type unmetRule struct {
	*Rule
	regions int
	why     string
	// obstacle is what keeps the regions of a table with so many replicas from following the rule.
	obstacle        string
	table, replicas int
}

func newUnmet(rules []Rule) *unmet {
	u := &unmet{rules: make([]unmetRule, len(rules))}
	for i := range rules {
		u.rules[i].Rule = &rules[i]
	}
	return u
}

// note notes a region that stays as it is.
func (u *unmet) note(c *placement.Cluster, r *placement.Region, table int, violated placement.Constraints) {
	if violated.Has(placement.Domains) {
		u.crowded++
	}
	if violated.Has(placement.Reservations) {
		u.overbooked++
	}
	for _, i := range r.Rules {
		rule := &u.rules[i]
		if rule.table != table || rule.replicas != len(r.Replicas) {
			rule.obstacle, rule.table, rule.replicas = c.Obstacle(r, i), table, len(r.Replicas)
		}
		if rule.obstacle != "" || violated != 0 && c.ViolatedRule(r, i) != 0 {
			rule.regions++
			rule.why = cmp.Or(rule.why, rule.obstacle)
		}
	}
}

func (u *unmet) problems() (all []Problem) {
	add := func(count int, what string) {
		switch {
		case count == 1:
			all = append(all, Problem{PolicyRules, "1 region " + what})
		case count > 1:
			all = append(all, Problem{PolicyRules, fmt.Sprintf("%d regions %s", count, what)})
		}
	}
	for _, r := range u.rules {
		why := cmp.Or(r.why, "the datanodes that it allows have no room, have a replica already, or break another rule")
		add(r.regions, fmt.Sprintf("can't follow the rule %q: %s", r.Name, why))
	}
	add(u.overbooked, "can't leave an overbooked datanode: no other datanode has enough capacity left")
	add(u.crowded, "can't use more zones, racks or hosts yet: the datanodes there have just returned, are busy, or have no room")
	return all
}
