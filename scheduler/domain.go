package scheduler

import (
	"cmp"
	"encoding/binary"
)

// location has the failure domains of a node.
type location struct {
	// domains has the domain of the node at each level of placement.Cluster.Levels. Domains of
	// different levels have different numbers.
	domains []int
	// zone is the index of the node's zone.
	zone int
	// group is shared by the nodes that have the same failure domains and leader rules.
	group int
}

// domains has the failure domains of all registered nodes.
type domains struct {
	levels [][]int
	// stride is the number of domains that a level can have.
	stride int
}

// count returns the upper bound of the domain numbers.
func (d domains) count() int { return len(d.levels) * d.stride }

// appendDomains appends the domains of the node at a position to a list.
func (d domains) appendDomains(list []int, position int) []int {
	for i, level := range d.levels {
		list = append(list, i*d.stride+level[position])
	}
	return list
}

// compare compares two locations for one more replica of a region. used has the number of replicas
// that the region has in each domain.
func (p *location) compare(other *location, used []int) int {
	for i, d := range p.domains {
		if c := cmp.Compare(used[d], used[other.domains[i]]); c != 0 {
			return c
		}
	}
	return 0
}

// addTo adds a number of replicas to the count of each of the location's domains.
func (p *location) addTo(used []int, replicas int) {
	for _, d := range p.domains {
		used[d] += replicas
	}
}

// assignGroups sets the groups of the nodes, and returns their number. A domain with a single node
// needs no group, because a region doesn't use a node twice. domains is the number of domains.
func assignGroups(nodes []*node, domains int) int {
	sizes := make([]int, domains)
	for _, n := range nodes {
		n.addTo(sizes, 1)
	}
	groups := map[string]int{}
	var key []byte
	for _, n := range nodes {
		key = binary.AppendVarint(binary.AppendVarint(key[:0], int64(n.zone)), int64(n.barredLeader))
		for _, d := range n.domains {
			if sizes[d] == 1 {
				d = -1
			}
			key = binary.AppendVarint(key, int64(d))
		}
		g, known := groups[string(key)]
		if !known {
			g = len(groups)
			groups[string(key)] = g
		}
		n.group = g
	}
	return len(groups)
}
