package observed

import (
	"cmp"
	"context"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// HasReplicasOnStorage reports whether a route places a replica in the node's data folder with the
// given generation. It reads no route.
func (x *Index) HasReplicasOnStorage(node metasrv.NodeID, generation uint64) bool {
	return slices.Contains(x.storages, nodeStorage{uint64(node), generation})
}

// LastCompleteReplica returns a region whose only complete replica is in the node's data folder
// with the given generation, or 0. Retained tables count, and shared tables don't. A replica on a
// silent node is still complete.
func (x *Index) LastCompleteReplica(ctx context.Context, node metasrv.NodeID, generation uint64) (metasrv.RegionID, error) {
	if !x.HasReplicasOnStorage(node, generation) {
		return 0, nil
	}
	isInFolder := func(r *storagepb.ReplicaRecord) bool {
		return r.GetInSync() && r.GetNodeId() == uint64(node) && r.GetStorageGeneration() == generation
	}
	isCompleteElsewhere := func(r *storagepb.ReplicaRecord) bool { return r.GetNodeId() != uint64(node) && isComplete(x.View, r) }
	route := &storagepb.RouteRecord{}
	for stored, err := range x.RoutesOnNodes([]metasrv.NodeID{node}) {
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = stored.Decode(route)
		}
		if err != nil {
			return 0, err
		}
		for _, region := range route.GetRegions() {
			if !router.IsShared(route) && slices.ContainsFunc(region.Replicas, isInFolder) && !slices.ContainsFunc(region.Replicas, isCompleteElsewhere) {
				return metasrv.RegionID(region.GetRegionId()), nil
			}
		}
	}
	return 0, nil
}

// isComplete reports whether r has all acknowledged rows, in the data folder that its node uses.
func isComplete(v state.View, r *storagepb.ReplicaRecord) bool {
	current, registered := heartbeat.Registration(v, metasrv.NodeID(r.GetNodeId()))
	if current.Group == "" {
		return r.GetInSync() && registered && !router.Lost(r, current, registered)
	}
	group, err := heartbeat.Group(v, current.Group)
	return err == nil && slices.ContainsFunc(group.GetMembers(), func(m *storagepb.GroupMemberRecord) bool {
		return m.GetNodeId() == r.GetNodeId() && m.GetInSync()
	})
}
