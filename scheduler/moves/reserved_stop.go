package moves

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/stops"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// neededForStop returns a node whose reserved stop would make region refuse writes without the
// replica removed. It returns 0 if there is none.
func (s *clusterSnapshot) neededForStop(region *storagepb.RegionRecord, removed *storagepb.ReplicaRecord) (stopping uint64) {
	if s.reservedNodes == nil {
		s.reservedNodes = stops.ReservedNodes(s.View, s.loop.Now())
	}
	isReserved := func(r *storagepb.ReplicaRecord) bool { return s.reservedNodes[metasrv.NodeID(r.GetNodeId())] }
	if len(s.reservedNodes) == 0 || !removed.GetInSync() || isReserved(removed) || s.IsPermanentlyLost(removed) {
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
	return metasrv.ErrLastReplica.With("region %s needs its replica on node %d while the stop of node %d is reserved. "+
		"Wait for the restart, or end the reservation: metactl node ok-to-stop %d --release", id, removed.NodeId, stopping, stopping)
}
