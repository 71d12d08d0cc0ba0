package scheduler

import (
	"cmp"
	"encoding/binary"
)

// place says in which failure domains a node is.
type place struct {
	// in has the domain of the node at each level of placement.Cluster.Levels. Domains of different
	// levels have different numbers.
	in []int
	// zone is a number for the node's zone, from 0.
	zone int
	// group is a number for all nodes that are equal for the choice of a region's next replica.
	group int
}

// domains has the failure domains of all registered nodes.
type domains struct {
	levels [][]int
	// stride is the number of domains that a level can have.
	stride int
}

// count returns the lowest number above all domains.
func (d domains) count() int { return len(d.levels) * d.stride }

// of appends the domains of the node at a position to a list.
func (d domains) of(list []int, position int) []int {
	for i, level := range d.levels {
		list = append(list, i*d.stride+level[position])
	}
	return list
}

// compare compares two places for one more replica of a region. used has the number of replicas
// that the region has in each domain.
func (p *place) compare(other *place, used []int) int {
	for i, d := range p.in {
		if c := cmp.Compare(used[d], used[other.in[i]]); c != 0 {
			return c
		}
	}
	return 0
}

// addTo counts replicas in the domains of the place.
func (p *place) addTo(used []int, replicas int) {
	for _, d := range p.in {
		used[d] += replicas
	}
}

// group sets the groups of the nodes, and returns their number. A domain with a single node needs
// no group, because a region doesn't use a node twice. domains is the number of domains.
func group(nodes []*node, domains int) int {
	sizes := make([]int, domains)
	for _, n := range nodes {
		n.addTo(sizes, 1)
	}
	groups := map[string]int{}
	var key []byte
	for _, n := range nodes {
		key = binary.AppendVarint(binary.AppendVarint(key[:0], int64(n.zone)), int64(n.barredLeader))
		for _, d := range n.in {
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
