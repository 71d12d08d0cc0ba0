package router

import (
	"cmp"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// minIndexedRouteBytes is the size from which a route is indexed by node. A smaller route has a few
// dozen regions at most, and is scanned.
const minIndexedRouteBytes = 1 << 10

// nodeRegionsCache finds a node's regions in large routes. Without it, a table with a region on
// each of n nodes would be read n times to compare their reports. It takes 16 bytes for each
// replica. It is safe for concurrent use, and a nil cache scans every route.
type nodeRegionsCache struct {
	mu     sync.Mutex
	tables map[metasrv.TableID]indexedRoute
}

// indexedRoute is an encoded route with the positions of its replicas, sorted by node.
type indexedRoute struct {
	route     []byte
	replicas  []replicaPosition
	minInSync MinInSync
}

// replicaPosition locates the field of an encoded route that holds a replica's region.
type replicaPosition struct {
	node       metasrv.NodeID
	start, end uint32
}

// regionsOn returns an encoded route that has only the table's regions with a replica on node.
func (c *nodeRegionsCache) regionsOn(v state.View, table metasrv.TableID, node metasrv.NodeID) (regions []byte, err error) {
	route := routeValue(v, table)
	add := func(p replicaPosition) {
		switch {
		case p.node != node:
		case regions == nil:
			regions = route[p.start:p.end:p.end]
		default:
			regions = append(regions, route[p.start:p.end]...)
		}
	}
	if c == nil || len(route) < minIndexedRouteBytes {
		err = eachReplicaPosition(route, add)
		return regions, routeError(table, err)
	}
	replicas, err := c.index(table, route)
	i, _ := slices.BinarySearchFunc(replicas, node, func(p replicaPosition, id metasrv.NodeID) int { return cmp.Compare(p.node, id) })
	for ; i < len(replicas) && replicas[i].node == node; i++ {
		add(replicas[i])
	}
	return regions, routeError(table, err)
}

// index returns the positions of the route's replicas, sorted by node.
func (c *nodeRegionsCache) index(table metasrv.TableID, route []byte) ([]replicaPosition, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cached := c.tables[table]; sameSlice(cached.route, route) {
		return cached.replicas, nil
	}
	var replicas []replicaPosition
	if err := eachReplicaPosition(route, func(p replicaPosition) { replicas = append(replicas, p) }); err != nil {
		return nil, err
	}
	slices.SortFunc(replicas, func(a, b replicaPosition) int {
		if a.node != b.node {
			return cmp.Compare(a.node, b.node)
		}
		return cmp.Compare(a.start, b.start)
	})
	c.tables[table] = indexedRoute{route, replicas, StoredRoute{Value: route}.MinInSync()}
	return replicas, nil
}

// minInSyncOf returns the minimum of a table, without a pass over an indexed route.
func (c *nodeRegionsCache) minInSyncOf(v state.View, table metasrv.TableID) MinInSync {
	route := Stored(v, table)
	if c != nil && len(route.Value) >= minIndexedRouteBytes {
		c.mu.Lock()
		defer c.mu.Unlock()
		if cached := c.tables[table]; sameSlice(cached.route, route.Value) {
			return cached.minInSync
		}
	}
	return route.MinInSync()
}

// evict frees the index of a table that has changed.
func (c *nodeRegionsCache) evict(table metasrv.TableID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.tables, table)
}

// eachReplicaPosition calls f once for each region of the route and each node of that region.
func eachReplicaPosition(route []byte, f func(replicaPosition)) error {
	it := regionIterator{rest: route}
	for record, ok := it.nextRecord(); ok && it.decode(record); record, ok = it.nextRecord() {
		end := len(route) - len(it.rest)
		start := end - protowire.SizeTag(regionsField) - protowire.SizeBytes(len(record))
		for i, r := range it.replicas() {
			if !slices.ContainsFunc(it.replicas()[:i], func(o storedReplica) bool { return o.node == r.node }) {
				f(replicaPosition{r.node, uint32(start), uint32(end)})
			}
		}
	}
	return it.err
}
