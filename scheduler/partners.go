package scheduler

import (
	"math/rand/v2"
	"slices"
)

// The partners of a node are the nodes with which it shares regions. They take over its leaders,
// and are the sources of its repair. DESIGN.md explains why each node gets many.

const (
	// maxJitter is the score of 2.5 % of load.
	maxJitter = fixedPointScale / 20
	// sharedRegionScore is half the score of a replica in Add.
	sharedRegionScore = fixedPointScale
	// swapAttempts is the number of regions with which a replica may try to trade places.
	swapAttempts = 16
)

// addJitter raises each node's score by a random amount, up to that of one more replica. Otherwise
// the nodes would take turns in a fixed order, and small tables would always pair the same ones.
func (t *tablePlacement) addJitter(random *rand.Rand) {
	for _, n := range t.nodes {
		if n.load.Replicas > 0 {
			n.inputs.partnerBias = random.Int64N(min(n.inputs.replicaDensity/int64(n.load.Replicas), maxJitter) + 2)
			n.jitter = t.policy.score(n) - n.score
			n.score += n.jitter
		}
	}
}

// pairCounts counts the regions of a table that each pair of nodes shares.
type pairCounts map[uint64]int

func pairOf(a, b *node) uint64 {
	return uint64(min(a.index, b.index))<<32 | uint64(max(a.index, b.index))
}

// add adds delta to the pairs of replica i with the others of region. It returns by how much the
// sum of the squared counts has grown.
func (c pairCounts) add(region []*node, i, delta int) (growth int) {
	for k, other := range region {
		if k != i {
			pair := pairOf(region[i], other)
			growth += delta * (2*c[pair] + delta)
			c[pair] += delta
		}
	}
	return growth
}

// swap exchanges a[i] and b[k], and returns the growth as add does.
func (c pairCounts) swap(a []*node, i int, b []*node, k int) int {
	growth := c.add(a, i, -1) + c.add(b, k, -1)
	a[i], b[k] = b[k], a[i]
	return growth + c.add(a, i, 1) + c.add(b, k, 1)
}

// spreadPartners exchanges replicas between regions, so that each node shares its regions evenly
// with many others. It changes neither a node's number of replicas nor how widely a region is
// spread.
func (t *tablePlacement) spreadPartners(random *rand.Rand) {
	if t.replicas < 2 || len(t.nodes) <= t.replicas+1 || len(t.regions) < 2 {
		return
	}
	counts := pairCounts{}
	for _, region := range t.regions {
		for i := range region {
			counts.add(region[:i+1], i, 1)
		}
	}
	for _, a := range t.regions {
		for i := range a {
			for attempt := 0; attempt < swapAttempts && t.sharesTooMany(counts, a, i); attempt++ {
				b, k := t.regions[random.IntN(len(t.regions))], random.IntN(t.replicas)
				if canReplace(a, i, b[k]) && canReplace(b, k, a[i]) && counts.swap(a, i, b, k) > 0 {
					counts.swap(a, i, b, k)
				}
			}
		}
	}
}

// sharesTooMany reports whether the node of replica i shares more than its fair part of the table
// with another node of region.
func (t *tablePlacement) sharesTooMany(counts pairCounts, region []*node, i int) bool {
	n := region[i]
	return slices.ContainsFunc(region, func(other *node) bool {
		partners := len(t.nodes) - 1
		if other.zone != n.zone {
			partners = len(t.nodes) - n.zoneSize
		}
		return other != n && (counts[pairOf(n, other)]-1)*partners >= n.replicas*(t.replicas-1)
	})
}

// canReplace reports whether n is as good a place for replica i of region as its current node.
func canReplace(region []*node, i int, n *node) bool {
	if n.leaderPenalty != region[i].leaderPenalty || slices.Contains(region, n) {
		return false
	}
	for level := range n.domains {
		moreShared := 0
		for k, other := range region {
			if k != i && other.domains[level] == n.domains[level] {
				moreShared++
			}
			if k != i && other.domains[level] == region[i].domains[level] {
				moreShared--
			}
		}
		if moreShared != 0 {
			return false
		}
	}
	return true
}
