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
	// marks and marked are reused for the nodes of each route.
	marks  []nodeMark
	marked markSet
}

// nodeStorage is a node with one of its storages.
type nodeStorage struct{ node, generation uint64 }

// summary describes the route of a table.
type summary struct {
	// nodes has the marks of the nodes that have replicas.
	nodes   []nodeMark
	regions uint32
	// fewest is the lowest number of replicas that a region has.
	fewest int16
	// settled says that each region is settled, and has as many replicas as the table wants. See
	// router.Layout.
	settled bool
}

// nodeMark is a short hash of a node id. If two nodes have the same mark, a search for one of them
// also finds the tables of the other.
type nodeMark uint16

// markOf returns the mark of a node. The hash mixes all bits, because ids may differ only in their
// high bits.
func markOf(node metasrv.NodeID) nodeMark {
	const goldenRatio = 0x9e3779b97f4a7c15
	return nodeMark(uint64(node) * goldenRatio >> 48)
}

// markSet is a set of marks.
type markSet [(math.MaxUint16 + 1) / 64]uint64

func (s *markSet) add(m nodeMark) { s[m/64] |= 1 << (m % 64) }

func (s *markSet) remove(m nodeMark) { s[m/64] &^= 1 << (m % 64) }

func (s *markSet) has(m nodeMark) bool { return s[m/64]&(1<<(m%64)) != 0 }

func newSummaries() *summaries {
	return &summaries{tables: &btree.Map[metasrv.TableID, summary]{}, nodes: map[metasrv.NodeID]*nodeReplicas{}}
}

// add adds the summary of a route. It ignores a route without a value.
func (x *summaries) add(route router.StoredRoute) error {
	if route.Value == nil {
		return nil
	}
	s, fewest := summary{settled: true}, math.MaxInt16
	x.marks = x.marks[:0]
	err := route.Layouts(func(l router.Layout) {
		x.count(&l, 1)
		s.regions++
		s.settled, fewest = s.settled && l.Settled, min(fewest, len(l.Nodes))
		for _, node := range l.Nodes {
			if m := markOf(node); !x.marked.has(m) {
				x.marked.add(m)
				x.marks = append(x.marks, m)
			}
		}
	})
	for _, m := range x.marks {
		x.marked.remove(m)
	}
	s.nodes, s.fewest = slices.Clone(x.marks), int16(fewest)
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
