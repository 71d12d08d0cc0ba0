package observed

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// LeaderNode returns the node of the region leader, or 0 if the region has none.
func LeaderNode(region *storagepb.RegionRecord) metasrv.NodeID {
	for _, r := range region.GetReplicas() {
		if r.GetReplicaId() == region.GetLeaderReplicaId() {
			return metasrv.NodeID(r.GetNodeId())
		}
	}
	return 0
}

// Replica returns region's replica with the given id, or nil.
func Replica(region *storagepb.RegionRecord, id uint64) *storagepb.ReplicaRecord {
	for _, r := range region.GetReplicas() {
		if r.GetReplicaId() == id {
			return r
		}
	}
	return nil
}

// ReplicaOn returns region's replica on the given node, or nil.
func ReplicaOn(region *storagepb.RegionRecord, node uint64) *storagepb.ReplicaRecord {
	for _, r := range region.GetReplicas() {
		if r.NodeId == node {
			return r
		}
	}
	return nil
}

// Region returns the region with the given id from record's route, or nil.
func Region(record router.Record, id metasrv.RegionID) *storagepb.RegionRecord {
	return router.FindRegion(record.Route, id)
}
