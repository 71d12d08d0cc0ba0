package router

import (
	"fmt"
	"iter"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// StoredRoute is a table's route in encoded form. It lets list RPCs filter many routes without
// decoding them.
type StoredRoute struct {
	Table metasrv.TableID
	// Value is the encoded RouteRecord.
	Value []byte
}

// StoredAfter iterates over the encoded routes of all tables with an id greater than id, PUBLIC or
// not, in id order. The iteration stops after an error.
func StoredAfter(v state.View, id metasrv.TableID) iter.Seq2[StoredRoute, error] {
	return func(yield func(StoredRoute, error) bool) {
		for key, value := range v.Ascend(routeKey(id+1), RouteStop) {
			table, err := TableOfRoute(key)
			if !yield(StoredRoute{Table: table, Value: value}, err) || err != nil {
				return
			}
		}
	}
}

// Stored returns the encoded route of the given table, PUBLIC or not. Its Value is nil if the table
// doesn't exist.
func Stored(v state.View, id metasrv.TableID) StoredRoute {
	return StoredRoute{Table: id, Value: routeValue(v, id)}
}

// HasReplicaOn reports whether the route has a replica on node, including replicas marked as
// dropped.
func (r StoredRoute) HasReplicaOn(node metasrv.NodeID) bool {
	it := regionIterator{rest: r.Value}
	for it.next() {
		for _, replica := range it.replicas() {
			if replica.node == node {
				return true
			}
		}
	}
	return false
}

// Regions returns the number of regions of the route.
func (r StoredRoute) Regions() int {
	count := 0
	it := regionIterator{rest: r.Value}
	for _, ok := it.nextRecord(); ok; _, ok = it.nextRecord() {
		count++
	}
	return count
}

// ReplicasIn calls f for each replica in an encoded route, with its node id and whether it is the
// region leader. It skips dropped replicas, and doesn't decode the route.
func ReplicasIn(route []byte, f func(node uint64, leads bool)) error {
	it := regionIterator{rest: route}
	for it.next() {
		for _, r := range it.replicas() {
			if !r.dropped {
				f(uint64(r.node), r.id == it.region.leader)
			}
		}
	}
	return it.err
}

// replicaIDsIn returns the ids of all replicas that a stored route has or keeps. The result is
// never nil.
func replicaIDsIn(route []byte) ([]uint64, error) {
	ids := []uint64{}
	it := regionIterator{rest: route}
	for record, ok := it.nextRecord(); ok && it.decode(record); record, ok = it.nextRecord() {
		for _, r := range it.replicas() {
			ids = append(ids, uint64(r.id))
		}
		ids, it.err = appendKeptReplicas(ids, record)
	}
	return ids, it.err
}

// routeError adds the key of a table's route to err. It returns nil if err is nil.
func routeError(table metasrv.TableID, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", routeKey(table), err)
}

// Decode decodes r into route, reusing route's memory.
func (r StoredRoute) Decode(route *storagepb.RouteRecord) error {
	return routeError(r.Table, state.DecodeReusingSlices(r.Value, route))
}
