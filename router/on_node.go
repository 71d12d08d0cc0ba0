package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// EachRegionOnNode calls f for each region of a maintained table with a replica on node, until f
// returns false. The result creating reports whether the scan also found a CREATING table with a
// replica on node. Only the matching routes are decoded.
func EachRegionOnNode(v state.View, node metasrv.NodeID, f func(*storagepb.RouteRecord, *storagepb.RegionRecord) bool) (creating bool, err error) {
	var tables []metasrv.TableID
	if err := EachTablePlacement(v, func(table metasrv.TableID, nodes []metasrv.NodeID) {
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
		case metasrvpb.TableState_TABLE_STATE_PUBLIC, metasrvpb.TableState_TABLE_STATE_RETAINED:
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

// ConfirmDropsOnNode marks node's replicas of ABORTING and DROPPING tables as dropped. It is called
// when the node is removed, because the node will never confirm these drops itself.
func ConfirmDropsOnNode(tx state.Tx, node metasrv.NodeID) error {
	var tables []metasrv.TableID
	for table, err := range catalog.Pending(tx) {
		if err != nil {
			return err
		}
		if isAbortingOrDropping(table.State) {
			tables = append(tables, metasrv.TableID(table.Id))
		}
	}
	for _, id := range tables {
		if err := markDroppedOnNodes(tx, id, func(n uint64) bool { return n == uint64(node) }); err != nil {
			return err
		}
	}
	return nil
}

// markDroppedOnNodes marks the table's replicas as dropped if their node satisfies matches. The
// table must be ABORTING or DROPPING.
func markDroppedOnNodes(tx state.Tx, id metasrv.TableID, matches func(node uint64) bool) error {
	route, err := Route(tx, id)
	if err != nil {
		return err
	}
	gone := map[replicaOnNode]bool{}
	for region, replica := range allReplicas(route) {
		if matches(replica.NodeId) {
			gone[replicaOnNode{region.RegionId, replica.ReplicaId, replica.NodeId}] = true
		}
	}
	if len(gone) == 0 {
		return nil
	}
	return markDropped(tx, id, gone)
}
