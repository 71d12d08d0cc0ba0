package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// keepDetachedInSyncMinVersion is the cluster version from which a replica on a detached disk stays
// in the in-sync set after a clean election.
const keepDetachedInSyncMinVersion = 4

// elect makes a replica the region leader in the next epoch, and removes failed replicas from the
// in-sync set. The replica must be in sync or eligible, so that it has every acknowledged row. A
// table with unclean_failover may elect an out-of-sync replica if no in-sync replica is left, and
// so may a recovery.
func (r regionChange) elect(cmd *storagepb.ElectReplica) error {
	elected, err := r.replica(cmd.ReplicaId)
	if err != nil {
		return err
	}
	if err := r.checkFailedReplicas(cmd); err != nil {
		return err
	}
	if err := r.checkElectable(elected, cmd); err != nil {
		return err
	}
	if err := r.checkHandover(elected); err != nil {
		return err
	}
	// A replica is lost while its node runs on another disk. Keep it in the in-sync set, because
	// the old disk may return before the new leader starts. An unclean election must remove it,
	// because its rows would differ from the new leader's.
	lostLeave := r.tx.ClusterVersion() < keepDetachedInSyncMinVersion || !elected.InSync
	wasEligible := elected.Eligible
	if cmd.LogEnd != nil {
		r.recordEpochStart(cmd.LogEnd)
	}
	for _, replica := range r.region.Replicas {
		switch {
		case cmd.AcceptDataLoss, slices.Contains(cmd.FailedReplicaIds, replica.ReplicaId), lostLeave && r.isLost(replica):
			outOfSync.storeIn(replica)
		case wasEligible && replica.InSync:
			// With the failed leader, the set would reach the minimum, and end all eligibility.
			eligible.storeIn(replica)
		}
	}
	if cmd.AcceptDataLoss {
		watermark.Clear(r.region)
		r.region.RecoveredEpoch = r.region.LeaderEpoch + 1
	}
	elected.InSync = true
	elected.Eligible = false
	elected.Learner = elected.Learner && !isBeingRecreated(r.region)
	r.region.LeaderReplicaId = elected.ReplicaId
	r.region.LeaderEpoch++
	r.region.Demoting = false
	return nil
}

func (r regionChange) checkFailedReplicas(cmd *storagepb.ElectReplica) error {
	for _, id := range cmd.FailedReplicaIds {
		if _, err := r.replica(id); err != nil {
			return err
		}
		if id == cmd.ReplicaId {
			return metasrv.InvalidArgument("failed_replica_ids", "must not have replica %d of region %s, which is to be elected", id, r.id())
		}
	}
	return nil
}

// checkElectable checks that a replica can become the region leader.
func (r regionChange) checkElectable(elected *storagepb.ReplicaRecord, cmd *storagepb.ElectReplica) error {
	switch {
	case r.isLost(elected):
		return metasrv.ErrReplicaLost.With("replica %d of region %s is lost: it was on other storage than node %d has now", elected.ReplicaId, r.id(), elected.NodeId)
	case elected.InSync, isBeingRecreated(r.region) && elected.ReplicaId == r.region.LeaderReplicaId:
		return nil
	case r.isOnGroupWriter(elected):
		return nil // the group decides who is in sync
	case elected.Learner:
		return metasrv.ErrReplicaNotInSync.With("replica %d of region %s is a learner, so it may lack most rows", elected.ReplicaId, r.id())
	case cmd.AcceptDataLoss:
		return nil
	case !cmd.Unclean:
		return metasrv.ErrReplicaNotInSync.With("replica %d of region %s is not in sync, so it may lack acknowledged rows", elected.ReplicaId, r.id())
	case !r.route.UncleanFailover:
		return metasrv.ErrReplicaNotInSync.With(
			"replica %d of region %s is not in sync, and its table was not created with unclean_failover. Only a replica that was in sync can lead the region",
			elected.ReplicaId, r.id())
	}
	for _, replica := range r.region.Replicas {
		if replica.InSync && !r.isLost(replica) && !slices.Contains(cmd.FailedReplicaIds, replica.ReplicaId) {
			return metasrv.ErrReplicaNotInSync.With("replica %d of region %s is not in sync, but replica %d is in sync and has not failed. Elect that replica",
				elected.ReplicaId, r.id(), replica.ReplicaId)
		}
	}
	return nil
}

// isOnGroupWriter reports whether a replica is on a node that is the writer of its group.
func (r regionChange) isOnGroupWriter(replica *storagepb.ReplicaRecord) bool {
	current, ok := r.registered(metasrv.NodeID(replica.NodeId))
	return ok && current.GroupWriter
}

// checkHandover checks that leadership can move safely to elected. The nodes of the old and the new
// leader must both use leases, so that they can be fenced. An old leader on an unregistered node
// counts as stopped.
func (r regionChange) checkHandover(elected *storagepb.ReplicaRecord) error {
	if elected.ReplicaId == r.region.LeaderReplicaId {
		return nil
	}
	next, ok := r.registered(metasrv.NodeID(elected.NodeId))
	switch {
	case !ok:
		return metasrv.ErrNodeNotFound.With("node %d, which has replica %d of region %s, is not registered", elected.NodeId, elected.ReplicaId, r.id())
	case next.Group != "":
		return r.checkGroupWriter(elected, next)
	case !next.KeepsLeases:
		return metasrv.ErrNodeKeepsNoLease.With("node %d keeps no leases, so no other node could take over region %s from it", elected.NodeId, r.id())
	}
	return r.checkLeaderUsesLeases()
}

// checkGroupWriter validates the election of a replica whose node is in a datanode group. That node
// must be the group's writer, and the old leader must be in the same group. No region lease is
// needed, because the writer election has already fenced the other members.
func (r regionChange) checkGroupWriter(elected *storagepb.ReplicaRecord, next metasrv.Registration) error {
	if !next.GroupWriter {
		return metasrv.ErrNotGroupWriter.With("node %d is not the writer of group %q, and only the writer leads the regions of a group. Region %s keeps its leader",
			elected.NodeId, next.Group, r.id())
	}
	leader, err := r.replica(r.region.LeaderReplicaId)
	if err != nil {
		return nil // the region has no leader
	}
	if current, ok := r.registered(metasrv.NodeID(leader.NodeId)); ok && current.Group != next.Group {
		return metasrv.ErrNodeNotInGroup.With("the leader of region %s is on node %d, which is not in group %q of node %d",
			r.id(), leader.NodeId, next.Group, elected.NodeId)
	}
	return nil
}

// checkLeaderUsesLeases returns ErrNodeKeepsNoLease if the region leader is on a node without
// leases. Such a node would keep serving the region, whatever metasrv decides.
func (r regionChange) checkLeaderUsesLeases() error {
	leader, err := r.replica(r.region.LeaderReplicaId)
	if err != nil {
		return nil // the region has no leader
	}
	current, ok := r.registered(metasrv.NodeID(leader.NodeId))
	if ok && !current.KeepsLeases && !isLost(leader, current, ok) {
		return metasrv.ErrNodeKeepsNoLease.With(
			"the leader of region %s is on node %d, which keeps no leases. It may still acknowledge writes, so no other replica can be elected", r.id(), leader.NodeId)
	}
	return nil
}
