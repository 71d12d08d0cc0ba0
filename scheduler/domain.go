package scheduler

import (
	"cmp"
	"encoding/binary"
)

// location holds the failure domains of a node.
type location struct {
	// domains holds the node's failure domain id at each level (such as zone, rack or host) of
	// placement.Cluster.DomainLevels. The ids are unique across levels.
	domains []int
	// zone is the index of the node's zone.
	zone int
	// group identifies the set of nodes that are equivalent in failure domains and leader placement
	// rules.
	group int
}

// domainIndex maps each registered node to its failure domain at each level.
type domainIndex struct {
	levels [][]int
	// stride is the number of domain ids reserved for each level.
	stride int
}

// count returns an exclusive upper bound for the failure domain ids.
func (d domainIndex) count() int { return len(d.levels) * d.stride }

// appendDomains appends the given node's failure domain ids to list, one per level.
func (d domainIndex) appendDomains(list []int, position int) []int {
	for i, level := range d.levels {
		list = append(list, i*d.stride+level[position])
	}
	return list
}

// compare orders p and other so that the location whose failure domains hold fewer replicas comes
// first. used is the region's replica count per domain id.
func (p *location) compare(other *location, used []int) int {
	for i, d := range p.domains {
		if c := cmp.Compare(used[d], used[other.domains[i]]); c != 0 {
			return c
		}
	}
	return 0
}

// addToDomainCounts adds replicas to used[d] for each failure domain d of p.
func (p *location) addToDomainCounts(used []int, replicas int) {
	for _, d := range p.domains {
		used[d] += replicas
	}
}

// groupEquivalentNodes gives the same group number to nodes with equal failure domains and leader
// rules, and returns the number of groups. It ignores domains with a single node, because two
// replicas of a region can never share such a domain.
func groupEquivalentNodes(nodes []*node, domains int) int {
	sizes := make([]int, domains)
	for _, n := range nodes {
		n.addToDomainCounts(sizes, 1)
	}
	groups := map[string]int{}
	var key []byte
	for _, n := range nodes {
		key = binary.AppendVarint(binary.AppendVarint(key[:0], int64(n.zone)), int64(n.leaderPenalty))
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
