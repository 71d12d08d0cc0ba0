package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// setInSync replaces the region's in-sync set. Only the region leader may add replicas, because
// only the leader knows when they have caught up. They can't fall behind while the request is
// pending, because the leader already waits for them on each write.
func (r regionChange) setInSync(cmd *storagepb.SetInSync) (changed bool, err error) {
	leader, err := r.replica(r.region.LeaderReplicaId)
	if err != nil {
		return false, err
	}
	if err := r.checkSentByLeader(leader, cmd); err != nil {
		return false, err
	}
	if err := r.checkLeaderUsesLeases(); err != nil {
		return false, err // a node without leases uses no in-sync set
	}
	if err := r.checkInSyncSet(cmd); err != nil {
		return false, err
	}
	keepsLeavers, err := r.keepsLeaversEligible(cmd)
	if err != nil {
		return false, err
	}
	if changed = cmd.Fork != nil; changed {
		if err := r.fork(cmd.Fork); err != nil {
			return false, err
		}
	}
	for _, replica := range r.region.Replicas {
		before := syncStateOf(replica)
		after := r.syncStateAfter(cmd, replica, keepsLeavers)
		after.storeIn(replica)
		changed = changed || after != before
	}
	return changed, nil
}

// syncStateAfter returns the state that cmd gives replica.
func (r regionChange) syncStateAfter(cmd *storagepb.SetInSync, replica *storagepb.ReplicaRecord, keepsLeavers bool) syncState {
	listed := slices.Contains(cmd.ReplicaIds, replica.ReplicaId)
	byLeader := cmd.Incarnation != 0
	switch {
	case listed && byLeader:
		return inSync
	case listed:
		return syncStateOf(replica)
	case replica.Eligible && !byLeader:
		return outOfSync
	case replica.InSync && keepsLeavers && !r.isLost(replica):
		return eligible
	}
	return outOfSync
}

// checkSentByLeader checks that cmd comes from the current incarnation of the region leader's node.
// It skips the check if cmd.Incarnation is 0.
func (r regionChange) checkSentByLeader(leader *storagepb.ReplicaRecord, cmd *storagepb.SetInSync) error {
	if cmd.Incarnation == 0 {
		return nil
	}
	current, ok := r.registered(metasrv.NodeID(leader.NodeId))
	if !ok {
		return metasrv.ErrNodeNotFound.With("node %d, which leads region %s, is not registered", leader.NodeId, r.id())
	}
	if uint64(current.Incarnation) != cmd.Incarnation {
		return metasrv.ErrStaleIncarnation.With("node %d, which leads region %s, has incarnation %d, not %d",
			leader.NodeId, r.id(), current.Incarnation, cmd.Incarnation)
	}
	return nil
}

func (r regionChange) checkInSyncSet(cmd *storagepb.SetInSync) error {
	if !slices.Contains(cmd.ReplicaIds, r.region.LeaderReplicaId) {
		return metasrv.InvalidArgument("replica_ids", "must have replica %d, which leads region %s", r.region.LeaderReplicaId, r.id())
	}
	for i, id := range cmd.ReplicaIds {
		replica, err := r.replica(id)
		switch {
		case err != nil:
			return err
		case slices.Contains(cmd.ReplicaIds[:i], id):
			return metasrv.InvalidArgument("replica_ids", "must not have replica %d of region %s twice", id, r.id())
		case r.isLost(replica):
			return metasrv.ErrReplicaLost.With("replica %d of region %s is lost: it was on other storage than node %d has now", id, r.id(), replica.NodeId)
		case !replica.InSync && cmd.Incarnation == 0:
			return metasrv.ErrReplicaNotInSync.With("replica %d of region %s is not in sync. Only the region leader can add it to the in-sync set", id, r.id())
		}
	}
	return nil
}
