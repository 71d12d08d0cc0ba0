package moves

import (
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/stops"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// releaseAdvice follows an error about the reserved stop of a node, whose id it takes.
const releaseAdvice = "Wait for the restart, or end the reservation: metactl node ok-to-stop %d --release"

func (s *clusterSnapshot) nodesWithReservedStop() map[metasrv.NodeID]bool {
	if s.reservedNodes == nil {
		s.reservedNodes = stops.ReservedNodes(s.View, s.loop.Now())
	}
	return s.reservedNodes
}

// neededForStop returns a node whose reserved stop would make region refuse writes without the
// replica removed. It returns 0 if there is none.
func (s *clusterSnapshot) neededForStop(region *storagepb.RegionRecord, removed *storagepb.ReplicaRecord) (stopping uint64) {
	reserved := s.nodesWithReservedStop()
	isReserved := func(r *storagepb.ReplicaRecord) bool { return reserved[metasrv.NodeID(r.GetNodeId())] }
	if len(reserved) == 0 || !removed.GetInSync() || isReserved(removed) || s.IsPermanentlyLost(removed) {
		return 0
	}
	left := uint32(0)
	for _, r := range region.Replicas {
		switch {
		case r == removed:
		case isReserved(r):
			stopping = r.NodeId
		case s.isCopy(region, r):
			left++
		}
	}
	if stopping == 0 || left >= max(1, router.Stored(s.View, metasrv.RegionID(region.RegionId).Table()).MinInSync().Replicas) {
		return 0
	}
	return stopping
}

// checkReservedStops returns ErrLastReplica if neededForStop finds a node.
func (s *clusterSnapshot) checkReservedStops(region *storagepb.RegionRecord, removed *storagepb.ReplicaRecord) error {
	stopping := s.neededForStop(region, removed)
	if stopping == 0 {
		return nil
	}
	id := metasrv.RegionID(region.RegionId)
	return metasrv.ErrLastReplica.With("region %s needs its replica on node %d while the stop of node %d is reserved. "+releaseAdvice,
		id, removed.NodeId, stopping, stopping)
}

// checkStoreKeepsANode returns ErrLastReplica if a drain of node would leave its shared store only
// with nodes whose stop is reserved.
func (s *clusterSnapshot) checkStoreKeepsANode(node *storagepb.NodeRecord) error {
	store := metasrv.StoreID(node.GetInfo().GetSharedStoreId())
	id := metasrv.NodeID(node.GetPeer().GetId())
	reserved := s.nodesWithReservedStop()
	if store == 0 || reserved[id] {
		return nil
	}
	for _, other := range s.StoreNodes(store) {
		if other.ID != id && !reserved[other.ID] && other.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED {
			return nil
		}
	}
	for _, stopping := range slices.Sorted(maps.Keys(reserved)) {
		if registration, _ := s.Registration(stopping); registration.SharedStore == store {
			return metasrv.ErrLastReplica.With("shared store %d needs node %d while the stop of node %d is reserved. "+releaseAdvice, store, id, stopping, stopping)
		}
	}
	return nil
}
