package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// OnNode calls f for each region of a PUBLIC table that has a replica on a node. It stops if f
// returns false. creating reports whether a table in the state CREATING has a replica there, among
// the tables that were read. OnNode decodes only the routes with replicas on the node.
func OnNode(v state.View, node metasrv.NodeID, f func(*storagepb.RouteRecord, *storagepb.RegionRecord) bool) (creating bool, err error) {
	var tables []metasrv.TableID
	if err := Placed(v, func(table metasrv.TableID, nodes []metasrv.NodeID) {
		if slices.Contains(nodes, node) {
			tables = append(tables, table)
		}
	}); err != nil {
		return false, err
	}
	for _, id := range tables {
		switch tableState(v, id) {
		case metasrvpb.TableState_TABLE_STATE_CREATING:
			creating = true
			continue
		case metasrvpb.TableState_TABLE_STATE_PUBLIC:
		default:
			continue
		}
		route, err := Route(v, id)
		if err != nil {
			return creating, err
		}
		for _, region := range route.Regions {
			on := slices.ContainsFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool { return r.NodeId == uint64(node) })
			if on && !f(route, region) {
				return creating, nil
			}
		}
	}
	return creating, nil
}

// NodeRemoved marks the replicas of a removed node as dropped in all retired tables. It is a part
// of the command that removes the node, because no report will ever confirm these replicas.
func NodeRemoved(tx state.Tx, node metasrv.NodeID) error {
	var tables []metasrv.TableID
	for table, err := range catalog.Pending(tx) {
		if err != nil {
			return err
		}
		if isRetired(table.State) {
			tables = append(tables, metasrv.TableID(table.Id))
		}
	}
	for _, id := range tables {
		if err := confirmAll(tx, id, func(n uint64) bool { return n == uint64(node) }); err != nil {
			return err
		}
	}
	return nil
}

// confirmAll marks the replicas of a retired table as dropped if on returns true for their node.
func confirmAll(tx state.Tx, id metasrv.TableID, on func(node uint64) bool) error {
	route, err := Route(tx, id)
	if err != nil {
		return err
	}
	gone := map[uint64]map[replicaKey]bool{}
	var nodes []uint64
	for region, replica := range replicas(route) {
		if !on(replica.NodeId) {
			continue
		}
		if gone[replica.NodeId] == nil {
			gone[replica.NodeId] = map[replicaKey]bool{}
			nodes = append(nodes, replica.NodeId)
		}
		gone[replica.NodeId][replicaKeyOf(region, replica)] = true
	}
	for _, node := range nodes {
		if err := markDropped(tx, id, node, gone[node]); err != nil {
			return err
		}
	}
	return nil
}
