package moves

import (
	"fmt"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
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

// recordBlockedTarget counts a procedure that rolls back while its new replica is blocked.
func (d *Loop) recordBlockedTarget(obs *clusterSnapshot, r *storagepb.ProcedureRecord, region *storagepb.RegionRecord) {
	if isRollingBack(r) && !r.Cancelled && obs.IsBlocked(observed.Replica(region, r.TargetReplicaId)) {
		d.blockedTargets.Record(metasrv.RegionID(r.Spec.RegionId), metasrv.ReplicaID(r.TargetReplicaId), obs.Now)
	}
}

// checkMoveIsDue returns an error while the leader of region must not be copied again, because its
// last copies couldn't lead.
func (d *Loop) checkMoveIsDue(obs *clusterSnapshot, region *storagepb.RegionRecord, source *storagepb.ReplicaRecord) error {
	id := metasrv.RegionID(region.RegionId)
	wait := d.blockedTargets.Wait(id, obs.Now)
	if wait == 0 || source.GetReplicaId() != region.LeaderReplicaId {
		return nil
	}
	return fmt.Errorf("the last new replicas of region %s were blocked, so the next one follows at %s; see: metactl procedure list --all",
		id, observed.ClockTime(obs.Now.Add(wait), obs.Now))
}
