package router

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// EachChangedTable calls f for each table whose record or route is in changes, with the nodes that
// have or had its replicas. f must not retain nodes.
//
// current returns a view that includes the changes. It is called only if needed, because views are
// copy-on-write and slow down later writes.
func EachChangedTable(current func() state.View, changes []state.Change, f func(table metasrv.TableID, nodes []metasrv.NodeID)) error {
	return eachChangedTable(current, changes, func(prev, next []byte) ([]metasrv.NodeID, error) { return nodesInRoutes(prev, next) }, f)
}

// eachChangedTable is like EachChangedTable. If only the route of a table has changed, it calls f
// with the nodes that affected returns.
func eachChangedTable(
	current func() state.View, changes []state.Change, affected func(prev, next []byte) ([]metasrv.NodeID, error), f func(metasrv.TableID, []metasrv.NodeID),
) error {
	type tableChange struct {
		record bool
		route  *state.Change
	}
	var ids []metasrv.TableID
	tables := make(map[metasrv.TableID]tableChange)
	for i := range changes {
		id, isTable, err := ChangedTable(changes[i].Key)
		if err != nil {
			return err
		}
		if id == 0 {
			continue
		}
		c, known := tables[id]
		if !known {
			ids = append(ids, id)
		}
		if isTable {
			c.record = true
		} else {
			c.route = &changes[i]
		}
		tables[id] = c
	}
	for _, id := range ids {
		var nodes []metasrv.NodeID
		var err error
		switch c := tables[id]; {
		case c.route == nil:
			nodes, err = nodesInRoutes(routeValue(current(), id))
		case c.record:
			nodes, err = nodesInRoutes(c.route.Prev, c.route.Value)
		default:
			nodes, err = affected(c.route.Prev, c.route.Value)
		}
		if err != nil {
			return routeError(id, err)
		}
		f(id, nodes)
	}
	return nil
}

// EachTablePlacement calls f for every table, including tables being created or dropped, with the
// nodes that host its replicas. f must not retain nodes.
func EachTablePlacement(v state.View, f func(table metasrv.TableID, nodes []metasrv.NodeID)) error {
	for key, value := range v.Ascend(RoutePrefix, RouteStop) {
		id, err := parseTableID(key, RoutePrefix)
		if err != nil {
			return err
		}
		nodes, err := nodesInRoutes(value)
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		f(id, nodes)
	}
	return nil
}

// nodesInRoutes returns the nodes in the given stored routes, sorted and each node once.
func nodesInRoutes(routes ...[]byte) ([]metasrv.NodeID, error) {
	var nodes []metasrv.NodeID
	for _, route := range routes {
		if err := ReplicasIn(route, func(node uint64, _ bool) { nodes = append(nodes, metasrv.NodeID(node)) }); err != nil {
			return nil, err
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes), nil
}

// nodesOfChangedRegions returns the nodes of the regions that differ between two versions of a
// route, sorted and each node once. A region at another position counts as different.
func nodesOfChangedRegions(prev, next []byte) ([]metasrv.NodeID, error) {
	var changed []byte
	a, b := regionIterator{rest: prev}, regionIterator{rest: next}
	for len(a.rest)+len(b.rest) > 0 {
		before, _ := a.nextRecord()
		after, _ := b.nextRecord()
		if bytes.Equal(before, after) {
			continue
		}
		for _, record := range [...][]byte{before, after} {
			changed = protowire.AppendBytes(protowire.AppendTag(changed, regionsField, protowire.BytesType), record)
		}
	}
	nodes, err := nodesInRoutes(changed)
	return nodes, cmp.Or(a.err, b.err, err)
}
