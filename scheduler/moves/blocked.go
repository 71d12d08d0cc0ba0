package moves

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// blockedFollower returns a blocked in-sync follower of region, or nil.
func (s *clusterSnapshot) blockedFollower(region *storagepb.RegionRecord) *storagepb.ReplicaRecord {
	for _, r := range region.Replicas {
		if r.InSync && r.ReplicaId != region.LeaderReplicaId && s.IsBlocked(r) {
			return r
		}
	}
	return nil
}

// checkNotLastUnblocked returns ErrLastReplica if all in-sync replicas that would remain without
// removed are blocked.
func (s *clusterSnapshot) checkNotLastUnblocked(region *storagepb.RegionRecord, removed *storagepb.ReplicaRecord) error {
	rest := &storagepb.RegionRecord{}
	for _, r := range region.Replicas {
		if r != removed {
			rest.Replicas = append(rest.Replicas, r)
		}
	}
	if !removed.InSync || s.IsBlocked(removed) || s.IsPermanentlyLost(removed) || !s.AwaitsBuild(rest) {
		return nil
	}
	return metasrv.ErrLastReplica.With("region %s needs its replica on node %d: %s",
		metasrv.RegionID(region.RegionId), removed.NodeId, s.WhyBlocked(s.blockedFollower(rest)))
}
