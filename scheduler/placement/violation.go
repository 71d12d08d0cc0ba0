package placement

import "fmt"

// Violations returns the rule, failure domain and reservation constraints that r's current
// placement violates. Sharing a failure domain is a violation only if another domain is available.
func (c *Cluster) Violations(r *Region) (violated Constraints) {
	for _, i := range r.Rules {
		violated |= c.RuleViolations(r, i)
	}
	for k, l := range c.domains {
		if distinct := l.countDistinct(r.Replicas); distinct < len(r.Replicas) && distinct < c.usableDomainsFor(r).domains[k] {
			violated |= domainConstraints[k]
		}
	}
	if r.Reserved == (Throughput{}) {
		return violated
	}
	for _, n := range r.Replicas {
		if c.Nodes[n].isOverbookedFor(r.Reserved) {
			violated |= Reservations
		}
	}
	return violated
}

// RuleViolations is like Violations, for one of the region's rules.
func (c *Cluster) RuleViolations(r *Region, rule int) (violated Constraints) {
	switch compiled := &c.rules[rule]; {
	case compiled.countMisplaced(r.Replicas) == 0:
	case compiled.Leaders:
		violated = LeaderRules
	default:
		violated = LabelRules
	}
	if c.spreadViolations(r, rule, r.Replicas) > 0 {
		violated |= SpreadRules
	}
	return violated
}

// NodeMatchesRule reports whether the given node's labels match the given rule. Both arguments are
// indexes.
func (c *Cluster) NodeMatchesRule(rule, node int) bool { return c.rules[rule].nodeMatches[node] }

// UnsatisfiableReason returns a message that explains why r can't satisfy the given rule on the
// available nodes. It returns "" if enough nodes have matching labels.
func (c *Cluster) UnsatisfiableReason(r *Region, rule int) string {
	compiled := &c.rules[rule]
	fitting, needed := 0, len(r.Replicas)
	if compiled.Leaders {
		needed = 1
	}
	for i := 0; i < len(c.Nodes) && fitting < needed; i++ {
		if compiled.nodeMatches[i] && c.Nodes[i].Available && c.Nodes[i].supports(r) {
			fitting++
		}
	}
	switch {
	case fitting < needed && r.Abilities != 0 && compiled.FormatConditions() != "":
		return fmt.Sprintf("too few live datanodes have %s and %s", compiled.FormatConditions(), r.Abilities.Phrase())
	case fitting == 0 && compiled.FormatConditions() != "":
		return "no live datanode has " + compiled.FormatConditions()
	case fitting < needed && compiled.FormatConditions() != "":
		return fmt.Sprintf("%d replicas need as many live datanodes with %s, but there are only %d", needed, compiled.FormatConditions(), fitting)
	case compiled.spread != nil && c.usableDomainsFor(r).spreadValues[rule] < len(r.Replicas):
		return fmt.Sprintf("too few values of the label %s (the live datanodes that it allows have %d)", compiled.Spread, c.usableDomainsFor(r).spreadValues[rule])
	}
	return ""
}
