package observed

import (
	"math"
	"slices"

	"github.com/tidwall/btree"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
)

// summaries has a summary of each route, for an Index. It takes about 80 bytes for each table, and
// 2 for each replica.
type summaries struct {
	tables *btree.Map[metasrv.TableID, summary]
	// replicasByStorage has the number of replicas on each storage.
	replicasByStorage map[nodeStorage]int
	// marks is reused for the nodes of each route.
	marks []nodeMark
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

// markOf mixes all bits of the id, because ids may be counted up, or random, or differ only in
// their high bits.
func markOf(node metasrv.NodeID) nodeMark {
	const goldenRatio = 0x9e3779b97f4a7c15
	return nodeMark(uint64(node) * goldenRatio >> 48) //nolint:gosec // 16 bits are left
}

// markSet is a set of marks.
type markSet [(math.MaxUint16 + 1) / 64]uint64

func (s *markSet) add(m nodeMark) { s[m/64] |= 1 << (m % 64) }

func (s *markSet) has(m nodeMark) bool { return s[m/64]&(1<<(m%64)) != 0 }

func newSummaries() *summaries {
	return &summaries{tables: &btree.Map[metasrv.TableID, summary]{}, replicasByStorage: map[nodeStorage]int{}}
}

// add adds the summary of a route, and adds its replicas to counted. So a route is read only
// once for both. add ignores a route without a value.
func (x *summaries) add(route router.StoredRoute, counted Counts) error {
	if route.Value == nil {
		return nil
	}
	s, fewest := summary{settled: true}, math.MaxInt16
	x.marks = x.marks[:0]
	err := route.Layouts(func(l router.Layout) {
		x.count(l, counted, 1)
		s.regions++
		s.settled, fewest = s.settled && l.Settled, min(fewest, len(l.Nodes))
		for _, node := range l.Nodes {
			x.marks = append(x.marks, markOf(node))
		}
	})
	slices.Sort(x.marks)
	s.nodes, s.fewest = slices.Clone(slices.Compact(x.marks)), int16(fewest) //nolint:gosec // at most MaxInt16
	s.settled = s.settled && s.regions > 0 && fewest >= route.Wanted()
	x.tables.Set(route.Table, s)
	return err
}

// remove undoes add.
func (x *summaries) remove(route router.StoredRoute, counted Counts) error {
	x.tables.Delete(route.Table)
	return route.Layouts(func(l router.Layout) { x.count(l, counted, -1) })
}

// count adds the replicas of a region if times is 1, and removes them if times is -1.
func (x *summaries) count(l router.Layout, counted Counts, times int) {
	counted.add(l, times)
	for i, node := range l.Nodes {
		storage := nodeStorage{uint64(node), l.Storages[i]}
		if x.replicasByStorage[storage] += times; times < 0 && x.replicasByStorage[storage] == 0 {
			delete(x.replicasByStorage, storage)
		}
	}
}
