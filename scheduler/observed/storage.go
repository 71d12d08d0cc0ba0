package observed

import (
	"cmp"
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// EarlierStorage returns the UUID of the storage (data folder) that holds the lost replica r. It
// returns "" if the node can't rejoin with that storage.
func (c *Cluster) EarlierStorage(r *storagepb.ReplicaRecord) string {
	return heartbeat.EarlierStorage(c.nodes[metasrv.NodeID(r.GetNodeId())].Record, r.GetStorageGeneration())
}

// IsAwaitingOriginalStorage reports whether a lost in-sync replica of region may soon reappear. A
// node that restarts with a different storage (data folder) gets a grace period of DownAfter to
// return with the original storage.
func (c *Cluster) IsAwaitingOriginalStorage(region *storagepb.RegionRecord) bool {
	for _, r := range region.GetReplicas() {
		if !r.GetInSync() || c.Condition(r) != router.OtherStorage || c.EarlierStorage(r) == "" {
			continue
		}
		isDown := c.nodes[metasrv.NodeID(r.GetNodeId())].State == metasrvpb.NodeState_NODE_STATE_DOWN
		if !isDown && c.Absent[metasrv.ReplicaID(r.GetReplicaId())].For < c.Tracker.Config().DownAfter {
			return true
		}
	}
	return false
}

// LostReplicas counts the replicas that the routes still place on a previous storage (data folder)
// of the given node.
func LostReplicas(ctx context.Context, view state.View, record *storagepb.NodeRecord) (uint32, error) {
	if record.GetStorageGeneration() == 0 && len(record.GetEarlierStorages()) == 0 {
		return 0, nil
	}
	id := metasrv.NodeID(record.GetPeer().GetId())
	current, ok := heartbeat.Registration(view, id)
	lost := uint32(0)
	route := &storagepb.RouteRecord{}
	for stored, err := range router.StoredAfter(view, 0) {
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return 0, err
		}
		if !stored.HasReplicaOn(id) || stored.SharedStore() != 0 {
			continue
		}
		if err := stored.Decode(route); err != nil {
			return 0, err
		}
		for _, region := range route.GetRegions() {
			for _, r := range region.GetReplicas() {
				if r.GetNodeId() == uint64(id) && router.Lost(r, current, ok) {
					lost++
				}
			}
		}
	}
	return lost, nil
}
