package router

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// WriterChanges returns the elections that move the leadership of table's regions to their group's
// current writer. It skips regions without a replica on the writer.
func WriterChanges(v state.View, registered Registered, table metasrv.TableID) ([]*storagepb.RegionChange, error) {
	if tableState(v, table) != metasrvpb.TableState_TABLE_STATE_PUBLIC {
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

// writerReplica returns the replica hosted by the writer of the region leader's group. It returns
// nil if the leader's node is in no group, or the writer has no replica.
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
