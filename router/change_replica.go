package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// addReplica adds a learner with a new id, on a node that has no replica of the region.
func (r regionChange) addReplica(cmd *storagepb.AddReplica) error {
	if IsShared(r.route) {
		return UnsupportedOnSharedStorage("further replicas")
	}
	current, err := checkNewReplicaNode(r.tx, r.registered, r.route, cmd, false)
	if err != nil {
		return err
	}
	if len(r.region.Replicas) >= MaxReplicas {
		return metasrv.InvalidArgument("add_replica", "region %s has %d replicas, which is the maximum", r.id(), len(r.region.Replicas))
	}
	if err := r.checkLeaderUsesLeases(); err != nil {
		return err // a leader without leases can't fill the learner
	}
	for _, replica := range r.region.Replicas {
		if replica.NodeId == cmd.NodeId {
			return metasrv.ErrReplicaExists.With("region %s already has replica %d on node %d. Remove that replica first", r.id(), replica.ReplicaId, cmd.NodeId)
		}
	}
	r.pinReplicaCount()
	r.result.ReplicaId = state.NextSequence(r.tx, replicaIDSequenceKey, firstReplicaID)
	r.region.Replicas = append(r.region.Replicas, &storagepb.ReplicaRecord{
		ReplicaId:          r.result.ReplicaId,
		NodeId:             cmd.NodeId,
		PlannedIncarnation: cmd.Incarnation,
		Learner:            true,
		StorageGeneration:  current.StorageGeneration,
	})
	return nil
}

// checkNewReplicaNode returns the registration of the node in cmd, if it can get a replica of
// route.
func checkNewReplicaNode(
	v state.View, registered registrationLookup, route *storagepb.RouteRecord, cmd *storagepb.AddReplica, mayBeDraining bool,
) (metasrv.Registration, error) {
	id := metasrv.NodeID(cmd.NodeId)
	current, ok := registered(id)
	switch {
	case !ok:
		return current, metasrv.ErrNodeNotFound.With("node %d is not registered", id)
	case uint64(current.Incarnation) != cmd.Incarnation:
		return current, metasrv.ErrStaleIncarnation.With("node %d has incarnation %d, not %d", id, current.Incarnation, cmd.Incarnation)
	case current.Draining && !mayBeDraining:
		return current, metasrv.ErrNodeDraining.With("node %d gets no replicas, because it is being drained or was drained", id)
	case !current.KeepsLeases:
		return current, metasrv.ErrNodeKeepsNoLease.With("node %d keeps no leases, so it can't have a replica of table %d", id, route.TableId)
	}
	return current, CheckNodeAbilities(v, id, route)
}

// recreate replaces all replicas by a learner, and begins a handover to it. Its node creates it
// like any learner, and failover then completes the handover.
func (r regionChange) recreate(cmd *storagepb.AddReplica) error {
	if err := r.checkLeaderUsesLeases(); err != nil {
		return err
	}
	lost, replicas := r.region.Replicas, ReplicationFactor(r.route)
	r.region.Replicas = nil
	if err := r.addReplica(cmd); err != nil {
		r.region.Replicas = lost
		return err
	}
	watermark.Clear(r.region)
	r.region.EpochStarts = nil
	pinReplicationFactor(r.tx, r.route, replicas)
	r.region.LeaderEpoch++
	r.region.LeaderReplicaId, r.region.RecoveredEpoch, r.region.Demoting = r.result.ReplicaId, r.region.LeaderEpoch, true
	return nil
}

// isBeingRecreated reports whether the handover of regionChange.recreate is incomplete.
func isBeingRecreated(region *storagepb.RegionRecord) bool {
	return region.Demoting && replicaOf(region, region.LeaderReplicaId).GetLearner()
}

// removeReplica removes a replica from the route. Its node then receives a DropRegion instruction.
// Removing the leader, or the last replica with all acknowledged rows, is refused.
func (r regionChange) removeReplica(cmd *storagepb.RemoveReplica) error {
	replica, err := r.replica(cmd.ReplicaId)
	if err != nil {
		return err
	}
	if replica.ReplicaId == r.region.LeaderReplicaId {
		return metasrv.ErrReplicaLeads.With("replica %d leads region %s. Elect another replica first", replica.ReplicaId, r.id())
	}
	if r.hasAllRows(replica) && !slices.ContainsFunc(r.region.Replicas, func(other *storagepb.ReplicaRecord) bool { return other != replica && r.hasAllRows(other) }) {
		return metasrv.ErrLastReplica.With("replica %d on node %d is the only replica of region %s that is in sync and not lost", replica.ReplicaId, replica.NodeId, r.id())
	}
	r.pinReplicaCount()
	watermark.Raise(r.region, watermark.Of(cmd))
	r.region.Replicas = slices.DeleteFunc(r.region.Replicas, func(have *storagepb.ReplicaRecord) bool { return have == replica })
	return nil
}

// hasAllRows reports whether replica should have every acknowledged row: it is in sync, and its
// node is registered with the same storage.
func (r regionChange) hasAllRows(replica *storagepb.ReplicaRecord) bool {
	current, ok := r.registered(metasrv.NodeID(replica.NodeId))
	return replica.InSync && ok && !isLost(replica, current, ok)
}

// pinReplicaCount stores the region's replica count as the route's replication factor, unless one
// is set. An unset factor is derived from the replica counts, so call this before adding or
// removing a replica.
func (r regionChange) pinReplicaCount() {
	pinReplicationFactor(r.tx, r.route, uint32(len(r.region.Replicas)))
}

// SetReplicas sets a table's replication factor within tx, and returns the previous value. It
// returns ErrTableNotFound unless the table is PUBLIC.
func SetReplicas(tx state.Tx, id metasrv.TableID, replicas uint32) (before uint32, err error) {
	record, err := Get(tx, id)
	if err != nil {
		return 0, err
	}
	if replicas == 0 || replicas > MaxReplicas {
		return 0, metasrv.InvalidArgument("replicas", "is %d, 1 to %d are allowed", replicas, MaxReplicas)
	}
	if IsShared(record.Route) && replicas > 1 {
		return 0, UnsupportedOnSharedStorage("further replicas")
	}
	before = ReplicationFactor(record.Route)
	if before != replicas || record.Route.Replicas == 0 || record.Route.ReplicasIsFallback {
		record.Route.Replicas = replicas
		record.Route.ReplicasIsFallback = false
		fitReplicasAndMinInSync(record.Route)
		putRoute(tx, record.Route)
	}
	return before, nil
}

// ReplicationFactor returns the route's replication factor. If none is set, it returns the highest
// replica count of any region.
func ReplicationFactor(route *storagepb.RouteRecord) uint32 {
	if route.Replicas != 0 {
		return route.Replicas
	}
	maxReplicas := 0
	for _, region := range route.Regions {
		maxReplicas = max(maxReplicas, len(region.Replicas))
	}
	return uint32(maxReplicas)
}
