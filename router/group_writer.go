package router

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// PlanLeaderMovesToWriter returns the elections needed for the table's regions on datanode groups.
// Each election moves a region's leadership to the group's current writer. Regions without a
// replica on the writer are skipped.
func PlanLeaderMovesToWriter(v state.View, registered NodeLookupFunc, table metasrv.TableID) ([]*storagepb.RegionChange, error) {
	if !catalog.IsMaintained(tableState(v, table)) {
		return nil, nil
	}
	route, err := Route(v, table)
	if err != nil {
		return nil, err
	}
	var changes []*storagepb.RegionChange
	node := registered.cached(v)
	for _, region := range route.Regions {
		elect := writerReplica(region, node)
		if elect == nil || elect.ReplicaId == region.LeaderReplicaId {
			continue
		}
		changes = append(changes, &storagepb.RegionChange{
			RegionId: region.RegionId, LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion,
			Change: &storagepb.RegionChange_Elect{Elect: &storagepb.ElectReplica{ReplicaId: elect.ReplicaId}},
		})
	}
	return changes, nil
}

// writerReplica finds the datanode group that hosts the region's leader, and returns the replica on
// that group's writer. It returns nil if there is no such group or replica.
func writerReplica(region *storagepb.RegionRecord, node func(metasrv.NodeID) (metasrv.Registration, bool)) *storagepb.ReplicaRecord {
	group := ""
	for _, r := range region.Replicas {
		if r.ReplicaId == region.LeaderReplicaId {
			current, _ := node(metasrv.NodeID(r.NodeId))
			group = current.Group
		}
	}
	if group == "" {
		return nil
	}
	for _, r := range region.Replicas {
		if current, ok := node(metasrv.NodeID(r.NodeId)); ok && current.GroupWriter && current.Group == group {
			return r
		}
	}
	return nil
}
