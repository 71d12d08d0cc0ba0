package router

import (
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// sharedStoreField is the number of RouteRecord.shared_store_id.
const sharedStoreField = 13

// SharedStore returns the store with the table's data, or 0 if its replicas have it. It doesn't
// decode the route.
func (r StoredRoute) SharedStore() metasrv.StoreID {
	id, _ := state.Field(r.Value, sharedStoreField)
	return metasrv.StoreID(id)
}

// IsShared reports whether the table of route is in a shared store.
func IsShared(route *storagepb.RouteRecord) bool { return route.GetSharedStoreId() != 0 }

// UnsupportedOnSharedStorage returns the error for a feature that a shared table lacks.
func UnsupportedOnSharedStorage(feature string) error {
	return metasrv.ErrInvalidArgument.With("shared storage doesn't support %s", feature)
}

// validateSharedCreate checks the fields of a request for a shared table.
func validateSharedCreate(req *metasrvpb.CreateRequest) error {
	refuse := func(field string) error {
		return metasrv.InvalidArgument(field, "is not supported on shared storage, where a region has one owner and no other replica")
	}
	switch {
	case req.Replicas > 1:
		return refuse("replicas")
	case req.MinInSyncReplicas > 1:
		return refuse("min_in_sync_replicas")
	case req.UncleanFailover:
		return refuse("unclean_failover")
	case req.Group != "":
		return refuse("group")
	case len(req.Partitions) > 0:
		return metasrv.InvalidArgument("partitions", "is not supported on shared storage: use partition_rule")
	}
	return nil
}

// markShared makes route the route of a table in store, unless store is 0.
func markShared(route *storagepb.RouteRecord, store uint64) {
	if store != 0 {
		route.Storage, route.SharedStoreId, route.Replicas = metasrvpb.StorageKind_STORAGE_KIND_SHARED, store, 1
		AddAbilities(route, metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_SHARED_STORAGE))
	}
}

// checkStore returns ErrNodeLacksAbility unless a node and a table use the same store, or none.
func checkStore(node metasrv.NodeID, nodeStore, tableStore metasrv.StoreID) error {
	if nodeStore == tableStore {
		return nil
	}
	return metasrv.ErrNodeLacksAbility.With("datanode %d uses %s, but the table is on %s. Choose another datanode",
		node, describeStore(nodeStore), describeStore(tableStore))
}

func describeStore(id metasrv.StoreID) string {
	if id == 0 {
		return "local storage"
	}
	return fmt.Sprintf("shared store %d", id)
}

// reassign gives a shared region to a node in the next epoch. The caller has waited for the lease
// of the previous owner.
func (r regionChange) reassign(cmd *storagepb.AddReplica) error {
	if !IsShared(r.route) {
		return metasrv.InvalidArgument("reassign", "region %s is not on shared storage, so another node lacks its rows", r.id())
	}
	stays := replicaOf(r.region, r.region.LeaderReplicaId).GetNodeId() == cmd.NodeId
	node, err := checkNewReplicaNode(r.tx, r.registered, r.route, cmd, stays)
	if err != nil {
		return err
	}
	watermark.Raise(r.region, watermark.Of(cmd))
	r.result.ReplicaId = assignOwner(r.tx, r.region, cmd.NodeId, node)
	return nil
}

// assignOwner replaces the replicas of region by a new one on a node, and returns its id. An epoch
// thus belongs to one replica, and so to one process.
func assignOwner(tx state.Tx, region *storagepb.RegionRecord, id uint64, node metasrv.Registration) uint64 {
	owner := &storagepb.ReplicaRecord{
		ReplicaId: state.NextSequence(tx, replicaIDSequenceKey, firstReplicaID), NodeId: id, InSync: true,
		PlannedIncarnation: uint64(node.Incarnation), StorageGeneration: node.StorageGeneration,
	}
	region.Replicas, region.LeaderReplicaId, region.Demoting = []*storagepb.ReplicaRecord{owner}, owner.ReplicaId, false
	region.LeaderEpoch++
	return owner.ReplicaId
}

// assignOwners is assignLeaders for a shared table. The command names a node for each region.
func (r *tableRestore) assignOwners() (changed bool) {
	registered, waiting := NodeLookupFunc(heartbeat.Registration).cached(r.tx), RegionMap(r.waiting.Regions)
	for _, planned := range r.cmd.Regions {
		if waiting[planned.RegionId] == nil || len(planned.Replicas) != 1 {
			continue
		}
		target := &storagepb.AddReplica{NodeId: planned.Replicas[0].NodeId, Incarnation: planned.Replicas[0].PlannedIncarnation}
		node, err := checkNewReplicaNode(r.tx, registered, r.Route, target, false)
		if err != nil {
			continue // the next round chooses again
		}
		region := FindRegion(r.Route, metasrv.RegionID(planned.RegionId))
		assignOwner(r.tx, region, target.NodeId, node)
		watermark.Raise(region, watermark.Of(waiting[planned.RegionId]))
		region.ConfVersion++
		delete(waiting, planned.RegionId)
		changed = true
	}
	if changed {
		r.waiting.Regions = slices.DeleteFunc(r.waiting.Regions, func(region *storagepb.RegionRecord) bool { return waiting[region.RegionId] == nil })
		r.Route.RouteVersion++
		putRoute(r.tx, r.Route)
		putUnreconciledRoute(r.tx, r.waiting)
	}
	return changed
}

// confirmPurged removes the records of dropped tables whose objects are deleted.
func confirmPurged(tx state.Tx, tables []uint64) {
	for _, table := range tables {
		if id := metasrv.TableID(table); isAbortingOrDropping(tableState(tx, id)) && Stored(tx, id).SharedStore() != 0 {
			removeTable(tx, id)
		}
	}
}

// removeTable deletes the records of an ABORTING or DROPPING table.
func removeTable(tx state.Tx, id metasrv.TableID) {
	tx.Delete(routeKey(id))
	deleteForks(tx, id)
	catalog.Remove(tx, id)
}
