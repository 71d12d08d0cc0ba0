package placement

import "fmt"

// Violated returns the rule, failure domain and reservation constraints that r's current placement
// violates. Sharing a failure domain is a violation only if another domain is available.
func (c *Cluster) Violated(r *Region) (violated Constraints) {
	for _, i := range r.Rules {
		violated |= c.ViolatedRule(r, i)
	}
	for k, l := range c.domains {
		if distinct := l.distinct(r.Replicas); distinct < len(r.Replicas) && distinct < c.spreadOptionsOf(r.Rules).domains[k] {
			violated |= domainConstraints[k]
		}
	}
	if r.Reserved == (Throughput{}) {
		return violated
	}
	for _, n := range r.Replicas {
		if c.Nodes[n].overbookedBy(r.Reserved) {
			violated |= Reservations
		}
	}
	return violated
}

// ViolatedRule is like Violated, for one of the region's rules.
func (c *Cluster) ViolatedRule(r *Region, rule int) (violated Constraints) {
	switch own := &c.rules[rule]; {
	case own.misplaced(r.Replicas) == 0:
	case own.Leaders:
		violated = LeaderRules
	default:
		violated = LabelRules
	}
	if c.spreadViolations(r, rule, r.Replicas) > 0 {
		violated |= SpreadRules
	}
	return violated
}

// Fits reports whether the given node's labels match the given rule. Both arguments are indexes.
func (c *Cluster) Fits(rule, node int) bool { return c.rules[rule].fit[node] }

// Obstacle returns a message that explains why r can't satisfy the given rule on the available
// nodes. It returns "" if enough nodes have matching labels.
func (c *Cluster) Obstacle(r *Region, rule int) string {
	own := &c.rules[rule]
	fitting, needed := 0, len(r.Replicas)
	if own.Leaders {
		needed = 1
	}
	for i := 0; i < len(c.Nodes) && fitting < needed; i++ {
		if own.fit[i] && c.Nodes[i].Available {
			fitting++
		}
	}
	switch {
	case fitting == 0 && own.Asks() != "":
		return "no live datanode has " + own.Asks()
	case fitting < needed && own.Asks() != "":
		return fmt.Sprintf("%d replicas need as many live datanodes with %s, but there are only %d", needed, own.Asks(), fitting)
	case own.spread != nil && c.spreadOptionsOf(r.Rules).values[rule] < len(r.Replicas):
		return fmt.Sprintf("too few values of the label %s (the live datanodes that it allows have %d)", own.Spread, c.spreadOptionsOf(r.Rules).values[rule])
	}
	return ""
}
