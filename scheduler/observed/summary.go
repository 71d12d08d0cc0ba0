package observed

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidwall/btree"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// routeSummaries holds a compact summary of each table's route. An Index is built from it.
type routeSummaries struct {
	tables *btree.Map[metasrv.TableID, routeSummary]
	// nodes holds the replica counts of each node that hosts replicas.
	nodes map[metasrv.NodeID]*nodeReplicas
	// hashes and seen are scratch space for deduplicating the nodes of one route.
	hashes []nodeHash
	seen   hashSet
}

// nodeStorage identifies a storage (data folder) by node id and storage generation.
type nodeStorage struct{ node, generation uint64 }

// routeSummary holds enough of a table's route to filter tables without decoding their routes.
type routeSummary struct {
	// nodes lists the hashed ids of the nodes that host the table's replicas.
	nodes   []nodeHash
	regions uint32
	// minReplicas is the minimum replica count among the table's regions.
	minReplicas int16
	// settled reports that every region is fully replicated and in a steady state, as defined by
	// router.Layout.Settled.
	settled bool
	// replicas is the replication factor. minInSync and minIsExplicit are the router.MinInSync.
	replicas, minInSync uint8
	minIsExplicit       bool
	// shared is true if the table is in a shared store.
	shared bool
	// isShort is true if the table has fewer replicas than usual, and nobody has asked for that.
	isShort bool
}

// nodeHash is a 16-bit hash of a node id. Collisions only cause false positives in searches.
type nodeHash uint16

// hashNodeID hashes a node id. It mixes all bits, because ids may differ only in their high bits.
func hashNodeID(node metasrv.NodeID) nodeHash {
	const goldenRatio = 0x9e3779b97f4a7c15
	return nodeHash(uint64(node) * goldenRatio >> 48)
}

// hashSet is a bit set of node hashes.
type hashSet [(math.MaxUint16 + 1) / 64]uint64

func (s *hashSet) add(m nodeHash) { s[m/64] |= 1 << (m % 64) }

func (s *hashSet) remove(m nodeHash) { s[m/64] &^= 1 << (m % 64) }

func (s *hashSet) has(m nodeHash) bool { return s[m/64]&(1<<(m%64)) != 0 }

func newSummaries() *routeSummaries {
	return &routeSummaries{tables: &btree.Map[metasrv.TableID, routeSummary]{}, nodes: map[metasrv.NodeID]*nodeReplicas{}}
}

// add summarises route and counts its replicas. It does nothing if route.Value is nil.
func (x *routeSummaries) add(route router.StoredRoute) error {
	if route.Value == nil {
		return nil
	}
	s, minReplicas := routeSummary{settled: true}, math.MaxInt16
	x.hashes = x.hashes[:0]
	required := route.RequiredAbilities()
	err := route.Layouts(func(l router.Layout) {
		x.adjustNodeCounts(&l, required, 1)
		s.regions++
		s.settled, minReplicas = s.settled && l.Settled, min(minReplicas, len(l.Nodes))
		for _, node := range l.Nodes {
			if m := hashNodeID(node); !x.seen.has(m) {
				x.seen.add(m)
				x.hashes = append(x.hashes, m)
			}
		}
	})
	for _, m := range x.hashes {
		x.seen.remove(m)
	}
	s.nodes, s.minReplicas = slices.Clone(x.hashes), int16(minReplicas)
	factor, minimum := cmp.Or(route.ReplicationFactor(), minReplicas), route.MinInSync()
	s.settled = s.settled && s.regions > 0 && minReplicas >= factor
	s.replicas, s.minInSync, s.minIsExplicit = uint8(factor), uint8(minimum.Replicas), minimum.Explicit
	s.shared = required&metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_SHARED_STORAGE) != 0
	s.isShort = uint32(factor) < router.UsualReplicas(minimum.Replicas) && (route.ReplicationFactor() == 0 || route.HasFallbackReplicas())
	x.tables.Load(route.Table, s) // like Set, but faster for ascending ids
	return err
}

// remove undoes add.
func (x *routeSummaries) remove(route router.StoredRoute) error {
	x.tables.Delete(route.Table)
	required := route.RequiredAbilities()
	return route.Layouts(func(l router.Layout) { x.adjustNodeCounts(&l, required, -1) })
}

// adjustNodeCounts adds a region's replicas to the per-node counts if sign is 1, and subtracts them
// if sign is -1.
func (x *routeSummaries) adjustNodeCounts(l *router.Layout, required metasrvpb.AbilitySet, sign int) {
	for i, id := range l.Nodes {
		n := x.nodes[id]
		if n == nil {
			n = &nodeReplicas{required: map[metasrvpb.AbilitySet]int{}}
			x.nodes[id] = n
		}
		if required != 0 {
			n.required[required] += sign
		}
		if i == 0 && l.Led {
			n.leaders += sign
		}
		if n.add(l.Storages[i], sign); len(n.storages) == 0 {
			delete(x.nodes, id)
		}
	}
}

// storages returns every datanode storage that holds at least one replica.
func (x *routeSummaries) storages() []nodeStorage {
	all := make([]nodeStorage, 0, len(x.nodes))
	for id, n := range x.nodes {
		for _, s := range n.storages {
			all = append(all, nodeStorage{uint64(id), s.generation})
		}
	}
	return all
}

// counts returns the replica and leader counts per node. It leaves Count.Reserved zero.
func (x *routeSummaries) counts() Counts {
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
	// required counts the replicas by the abilities that their tables require, if any.
	required map[metasrvpb.AbilitySet]int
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
