package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// lostStaySince is the cluster version from which lost replicas stay in sync after an election.
const lostStaySince = 4

// elect makes a replica the region leader in the next epoch. The replica must have every
// acknowledged row, so it must be in the committed in-sync set. There is one exception: a table
// with unclean_failover may elect another replica if no replica of the set is left. Failed
// replicas leave the set.
func (r regionChange) elect(cmd *storagepb.ElectReplica) error {
	elected, err := r.replica(cmd.ReplicaId)
	if err != nil {
		return err
	}
	if err := r.checkFailed(cmd); err != nil {
		return err
	}
	if err := r.checkElected(elected, cmd); err != nil {
		return err
	}
	if err := r.checkHandover(elected); err != nil {
		return err
	}
	// A lost replica may be back before the elected one leads. After an unclean election, the two
	// would have different rows.
	lostLeave := r.tx.ClusterVersion() < lostStaySince || !elected.InSync
	for _, replica := range r.region.Replicas {
		if slices.Contains(cmd.FailedReplicaIds, replica.ReplicaId) || lostLeave && r.lost(replica) {
			replica.InSync = false
		}
	}
	elected.InSync = true
	r.region.LeaderReplicaId = elected.ReplicaId
	r.region.LeaderEpoch++
	r.region.Demoting = false
	return nil
}

func (r regionChange) checkFailed(cmd *storagepb.ElectReplica) error {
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

// checkElected checks that a replica can become the region leader.
func (r regionChange) checkElected(elected *storagepb.ReplicaRecord, cmd *storagepb.ElectReplica) error {
	switch {
	case r.lost(elected):
		return metasrv.ErrReplicaLost.With("replica %d of region %s is lost: it was on other storage than node %d has now", elected.ReplicaId, r.id(), elected.NodeId)
	case elected.InSync:
		return nil
	case r.isOnGroupWriter(elected):
		return nil // the group decides who is in sync
	case elected.Learner:
		return metasrv.ErrReplicaNotInSync.With("replica %d of region %s is a learner, so it may lack most rows", elected.ReplicaId, r.id())
	case !cmd.Unclean:
		return metasrv.ErrReplicaNotInSync.With("replica %d of region %s is not in sync, so it may lack acknowledged rows", elected.ReplicaId, r.id())
	case !r.route.UncleanFailover:
		return metasrv.ErrReplicaNotInSync.With(
			"replica %d of region %s is not in sync, and its table was not created with unclean_failover. Only a replica that was in sync can lead the region",
			elected.ReplicaId, r.id())
	}
	for _, replica := range r.region.Replicas {
		if replica.InSync && !r.lost(replica) && !slices.Contains(cmd.FailedReplicaIds, replica.ReplicaId) {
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

// checkHandover checks that the current region leader will stop, and that the next one can be
// replaced later. A node that is not registered counts as stopped.
func (r regionChange) checkHandover(elected *storagepb.ReplicaRecord) error {
	if elected.ReplicaId == r.region.LeaderReplicaId {
		return nil
	}
	next, ok := r.registered(metasrv.NodeID(elected.NodeId))
	switch {
	case !ok:
		return metasrv.ErrNodeNotFound.With("node %d, which has replica %d of region %s, is not registered", elected.NodeId, elected.ReplicaId, r.id())
	case next.Group != "":
		return r.checkGroup(elected, next)
	case !next.KeepsLeases:
		return metasrv.ErrNodeKeepsNoLease.With("node %d keeps no leases, so no other node could take over region %s from it", elected.NodeId, r.id())
	}
	return r.checkLeader()
}

// checkGroup checks the next leader of a region that is led by a group of nodes. Its node must be
// the writer of the same group. This node became the writer earlier, when no other node of the
// group could write any more.
func (r regionChange) checkGroup(elected *storagepb.ReplicaRecord, next metasrv.Registration) error {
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

// checkLeader returns ErrNodeKeepsNoLease if the region leader is on a node without leases. Such a
// node would keep serving the region, whatever metasrv decides.
func (r regionChange) checkLeader() error {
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
