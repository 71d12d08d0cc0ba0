package observed

import (
	"math"
	"slices"

	"github.com/tidwall/btree"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
)

// summaries has a summary of each route, for an Index.
type summaries struct {
	tables *btree.Map[metasrv.TableID, summary]
	// nodes has the nodes that have replicas.
	nodes map[metasrv.NodeID]*nodeReplicas
	// hashes and seen are buffers for the nodes of one route.
	hashes []nodeHash
	seen   hashSet
}

// nodeStorage is a node with one of its storages.
type nodeStorage struct{ node, generation uint64 }

// summary describes the route of a table.
type summary struct {
	// nodes has the hashes of the nodes that have replicas.
	nodes   []nodeHash
	regions uint32
	// minReplicas is the lowest number of replicas that a region has.
	minReplicas int16
	// settled says that each region is settled, and has as many replicas as the table wants. See
	// router.Layout.
	settled bool
}

// nodeHash is a short hash of a node id. If two nodes have the same hash, a search for one of them
// also finds the tables of the other.
type nodeHash uint16

// hashOf returns the hash of a node. The hash mixes all bits, because ids may differ only in their
// high bits.
func hashOf(node metasrv.NodeID) nodeHash {
	const goldenRatio = 0x9e3779b97f4a7c15
	return nodeHash(uint64(node) * goldenRatio >> 48)
}

// hashSet is a bit set of node hashes.
type hashSet [(math.MaxUint16 + 1) / 64]uint64

func (s *hashSet) add(m nodeHash) { s[m/64] |= 1 << (m % 64) }

func (s *hashSet) remove(m nodeHash) { s[m/64] &^= 1 << (m % 64) }

func (s *hashSet) has(m nodeHash) bool { return s[m/64]&(1<<(m%64)) != 0 }

func newSummaries() *summaries {
	return &summaries{tables: &btree.Map[metasrv.TableID, summary]{}, nodes: map[metasrv.NodeID]*nodeReplicas{}}
}

// add adds the summary of a route. It ignores a route without a value.
func (x *summaries) add(route router.StoredRoute) error {
	if route.Value == nil {
		return nil
	}
	s, fewest := summary{settled: true}, math.MaxInt16
	x.hashes = x.hashes[:0]
	err := route.Layouts(func(l router.Layout) {
		x.count(&l, 1)
		s.regions++
		s.settled, fewest = s.settled && l.Settled, min(fewest, len(l.Nodes))
		for _, node := range l.Nodes {
			if m := hashOf(node); !x.seen.has(m) {
				x.seen.add(m)
				x.hashes = append(x.hashes, m)
			}
		}
	})
	for _, m := range x.hashes {
		x.seen.remove(m)
	}
	s.nodes, s.minReplicas = slices.Clone(x.hashes), int16(fewest)
	s.settled = s.settled && s.regions > 0 && fewest >= route.Wanted()
	x.tables.Load(route.Table, s) // like Set, but faster for ascending ids
	return err
}

// remove undoes add.
func (x *summaries) remove(route router.StoredRoute) error {
	x.tables.Delete(route.Table)
	return route.Layouts(func(l router.Layout) { x.count(&l, -1) })
}

// count adds the replicas of a region if times is 1, and removes them if times is -1.
func (x *summaries) count(l *router.Layout, times int) {
	for i, id := range l.Nodes {
		n := x.nodes[id]
		if n == nil {
			n = &nodeReplicas{}
			x.nodes[id] = n
		}
		if i == 0 && l.Led {
			n.leaders += times
		}
		if n.add(l.Storages[i], times); len(n.storages) == 0 {
			delete(x.nodes, id)
		}
	}
}

// storages returns the storages that have replicas.
func (x *summaries) storages() []nodeStorage {
	all := make([]nodeStorage, 0, len(x.nodes))
	for id, n := range x.nodes {
		for _, s := range n.storages {
			all = append(all, nodeStorage{uint64(id), s.generation})
		}
	}
	return all
}

// counts returns the number of replicas on each node, without what their tables reserve.
func (x *summaries) counts() Counts {
	counted := make(Counts, len(x.nodes))
	for id, n := range x.nodes {
		c := Count{Leaders: n.leaders}
		for _, s := range n.storages {
			c.Replicas += s.replicas
		}
		counted[uint64(id)] = c
	}
	return counted
}

// nodeReplicas counts the replicas on a node. Most nodes have all of them on one storage.
type nodeReplicas struct {
	leaders  int
	storages []storageReplicas
}

type storageReplicas struct {
	generation uint64
	replicas   int
}

// add adds a number of replicas on a storage. The number may be negative.
func (n *nodeReplicas) add(generation uint64, replicas int) {
	for i := range n.storages {
		if s := &n.storages[i]; s.generation == generation {
			if s.replicas += replicas; s.replicas == 0 {
				n.storages = slices.Delete(n.storages, i, i+1)
			}
			return
		}
	}
	n.storages = append(n.storages, storageReplicas{generation, replicas})
}
