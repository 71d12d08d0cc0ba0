package observed

import (
	"math"
	"slices"

	"github.com/tidwall/btree"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
)

// summaries holds a compact summary of each table's route. An Index is built from it.
type summaries struct {
	tables *btree.Map[metasrv.TableID, summary]
	// nodes holds the replica counts of each node that hosts replicas.
	nodes map[metasrv.NodeID]*nodeReplicas
	// hashes and seen are scratch space for deduplicating the nodes of one route.
	hashes []nodeHash
	seen   hashSet
}

// nodeStorage identifies a storage (data folder) by node id and storage generation.
type nodeStorage struct{ node, generation uint64 }

// summary holds enough of a table's route to filter tables without decoding their routes.
type summary struct {
	// nodes lists the hashed ids of the nodes that host the table's replicas.
	nodes   []nodeHash
	regions uint32
	// minReplicas is the minimum replica count among the table's regions.
	minReplicas int16
	// settled reports that every region is fully replicated and in a steady state, as defined by
	// router.Layout.Settled.
	settled bool
}

// nodeHash is a 16-bit hash of a node id. Collisions only cause false positives in searches.
type nodeHash uint16

// hashOf hashes a node id. It mixes all bits, because ids may differ only in their high bits.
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

// add summarises route and counts its replicas. It does nothing if route.Value is nil.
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

// count adds a region's replicas to the per-node counts if sign is 1, and subtracts them if sign is
// -1.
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

// storages returns every datanode storage that holds at least one replica.
func (x *summaries) storages() []nodeStorage {
	all := make([]nodeStorage, 0, len(x.nodes))
	for id, n := range x.nodes {
		for _, s := range n.storages {
			all = append(all, nodeStorage{uint64(id), s.generation})
		}
	}
	return all
}

// counts returns the replica and leader counts per node. It leaves Count.Reserved zero.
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

// nodeReplicas counts a node's region leaders, and its replicas per storage generation. Most nodes
// have a single generation.
type nodeReplicas struct {
	leaders  int
	storages []storageReplicas
}

type storageReplicas struct {
	generation uint64
	replicas   int
}

// add adjusts the count for the given storage generation by replicas, which may be negative.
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
