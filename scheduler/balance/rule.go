package balance

import (
	"fmt"
	"slices"
)

// rule is a Rule in a plan, with what the nodes mean for it.
type rule struct {
	*Rule

	// fit says for each node whether it has the labels that the rule asks for. fitting is the
	// number of live nodes that do.
	fit     []bool
	fitting int
	// value has a number for each value of the label Spread, by node. It is nil if nothing is to be
	// spread. values is how many values the live nodes with fitting labels have.
	value  []int
	values int
	// unmet is the number of regions that no change makes follow the rule. few means that some of
	// them have more replicas than there are values.
	unmet int
	few   bool
}

func newRule(r *Rule, nodes []Node) rule {
	found := rule{Rule: r, fit: make([]bool, len(nodes))}
	for i := range nodes {
		found.fit[i] = r.Fits(nodes[i].Labels)
		if found.fit[i] && nodes[i].Live {
			found.fitting++
		}
	}
	if r.Spread == "" || r.Leaders {
		return found
	}
	found.value = numbers(nodes, func(n *Node) string { return n.Labels[r.Spread] })
	seen := map[int]bool{}
	for i, value := range found.value {
		if found.fit[i] && nodes[i].Live {
			seen[value] = true
		}
	}
	found.values = len(seen)
	return found
}

// numbers gives the same number to nodes for which of returns the same text.
func numbers(nodes []Node, of func(*Node) string) []int {
	known, all := map[string]int{}, make([]int, len(nodes))
	for i := range nodes {
		text := of(&nodes[i])
		number, is := known[text]
		if !is {
			number = len(known)
			known[text] = number
		}
		all[i] = number
	}
	return all
}

// distinct returns how many values the nodes have.
func distinct(value, nodes []int) int {
	count := 0
	for i, n := range nodes {
		if !slices.ContainsFunc(nodes[:i], func(other int) bool { return value[other] == value[n] }) {
			count++
		}
	}
	return count
}

// breaks returns how many replicas break the rule. The first replica leads. A replica that shares
// its value of the label Spread with another one breaks the rule only if there are more values.
func (r *rule) breaks(replicas []int) int {
	if r.Leaders {
		replicas = replicas[:min(1, len(replicas))]
	}
	count := 0
	for _, n := range replicas {
		if !r.fit[n] {
			count++
		}
	}
	if r.value != nil {
		count += max(0, min(len(replicas), r.values)-distinct(r.value, replicas))
	}
	return count
}

// note notes a region that no change mends.
func (r *rule) note(replicas []int) {
	broken := r.breaks(replicas) > 0
	few := r.value != nil && distinct(r.value, replicas) < len(replicas)
	if broken || few {
		r.unmet++
		r.few = r.few || few && !broken
	}
}

// problem says why regions don't follow the rule.
func (r *rule) problem() string {
	why := "the datanodes that it allows have no room, have a replica already, or break another rule"
	switch {
	case r.fitting == 0:
		why = "no live datanode has " + r.Asks()
	case r.few:
		why = fmt.Sprintf("too few values of the label %s (the live datanodes that it allows have %d)", r.Spread, r.values)
	}
	regions := "1 region"
	if r.unmet > 1 {
		regions = fmt.Sprintf("%d regions", r.unmet)
	}
	return fmt.Sprintf("%s can't follow the rule %q: %s", regions, r.Name, why)
}
