package router

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/backuplog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/proto/metasrv/storage/wire"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// firstEpoch is the leader epoch of the regions of a new, empty table.
const firstEpoch = 1

// createTable reserves a table, its regions and its replicas. It returns ErrStaleIncarnation if a
// chosen node has restarted, was removed or is draining. The caller must then choose nodes again.
func (a *applier) createTable(tx state.Tx, cmd *storagepb.CreateTable) (proto.Message, error) {
	if err := checkCreation(tx, cmd); err != nil {
		return nil, err
	}
	table, err := catalog.Reserve(tx, cmd)
	if err != nil {
		return nil, err
	}
	return a.createRoute(tx, table, cmd, firstEpoch)
}

// beginTableRestore is createTable for a table whose replicas the caller fills from a backup.
func (a *applier) beginTableRestore(tx state.Tx, cmd *storagepb.BeginTableRestore) (proto.Message, error) {
	if cmd.Table == nil || cmd.Table.Commit {
		return nil, metasrv.InvalidArgument("table", "is missing, or would be public before it has its rows")
	}
	if err := checkCreation(tx, cmd.Table); err != nil {
		return nil, err
	}
	table, err := catalog.ReserveForBackup(tx, cmd)
	if err != nil {
		return nil, err
	}
	return a.createRoute(tx, table, cmd.Table, backuplog.FirstEpoch)
}

// checkCreation makes the checks of cmd that precede the reservation of its name.
func checkCreation(v state.View, cmd *storagepb.CreateTable) error {
	if err := checkPlan(cmd); err != nil {
		return err
	}
	return checkCreationAbilities(v, cmd)
}

// createRoute stores the planned regions of a table that was just reserved. They begin in epoch.
func (a *applier) createRoute(tx state.Tx, table *storagepb.TableRecord, cmd *storagepb.CreateTable, epoch uint64) (proto.Message, error) {
	registered := a.registered.cached(tx)
	storageReplaced, err := checkPlannedNodes(registered, tx.ClusterVersion(), cmd)
	if err != nil {
		return nil, err
	}
	if err := checkPlannedDataVersions(tx, cmd); err != nil {
		return nil, err
	}
	route := a.scratchRoute()
	fillInitialRoute(tx, route, metasrv.TableID(table.Id), cmd.Regions, epoch)
	route.Replicas, route.UncleanFailover = cmd.Replicas, cmd.UncleanFailover
	markShared(route, cmd.SharedStoreId)
	if err := a.requireSchemaAbilities(tx, route, table.Schema); err != nil {
		return nil, err
	}
	if err := a.initMinInSync(tx, route, cmd); err != nil {
		return nil, err
	}
	if storageReplaced {
		for _, replica := range allReplicas(route) {
			current, _ := registered(metasrv.NodeID(replica.NodeId))
			replica.StorageGeneration = current.StorageGeneration
		}
	}
	if cmd.Commit {
		for _, replica := range allReplicas(route) {
			replica.InSync = true
		}
		if err := catalog.Publish(tx, table, nil); err != nil {
			return nil, err
		}
	}
	return &lazyTableResult{table: table, route: putRoute(tx, route)}, nil
}

// checkPlan validates the regions and replicas in cmd. PlanRegions has already validated the
// request, so this only guards the state against planner bugs.
func checkPlan(cmd *storagepb.CreateTable) error {
	if n := partitionCount(cmd.PartitionRule); n != 0 && n != len(cmd.Regions) {
		return metasrv.InvalidArgument("regions", "has %d entries, but the table has %d partitions", len(cmd.Regions), n)
	}
	if len(cmd.Regions) == 0 || len(cmd.Regions) > MaxRegions {
		return metasrv.InvalidArgument("regions", "has %d entries, 1 to %d are allowed", len(cmd.Regions), MaxRegions)
	}
	if cmd.Replicas > MaxReplicas {
		return metasrv.InvalidArgument("replicas", "is %d, at most %d are allowed", cmd.Replicas, MaxReplicas)
	}
	for i, region := range cmd.Regions {
		field := func() string { return fmt.Sprintf("regions[%d].replicas", i) }
		if len(region.Replicas) == 0 || len(region.Replicas) > MaxReplicas {
			return metasrv.InvalidArgument(field(), "has %d entries, 1 to %d are allowed", len(region.Replicas), MaxReplicas)
		}
		if cmd.SharedStoreId != 0 && len(region.Replicas) > 1 {
			return metasrv.InvalidArgument(field(), "has %d entries, but a shared region has one owner", len(region.Replicas))
		}
		for j, replica := range region.Replicas {
			twice := slices.ContainsFunc(region.Replicas[:j], func(r *storagepb.PlannedReplica) bool { return r.NodeId == replica.NodeId })
			if replica.NodeId == 0 || twice {
				return metasrv.InvalidArgument(field(), "node %d is listed twice, or has no id", replica.NodeId)
			}
		}
	}
	return nil
}

// partitionCount returns the number of partitions of a rule, 0 if there is no rule.
func partitionCount(rule *metasrvpb.PartitionRule) int {
	switch {
	case rule.GetRange() != nil:
		return len(rule.GetRange().Bounds)
	case rule.GetExpression() != nil:
		return len(rule.GetExpression().Partitions)
	case rule.GetHash() != nil:
		return int(rule.GetHash().Partitions)
	}
	return 0
}

// rejectDrainingMinVersion is the cluster version from which a table can't be created on a node
// that is being drained.
const rejectDrainingMinVersion = 3

// checkPlannedNodes checks that the nodes in cmd can still accept replicas. storageReplaced is true
// if any of these nodes is not on its first data folder.
func checkPlannedNodes(
	registered func(metasrv.NodeID) (metasrv.Registration, bool), version uint32, cmd *storagepb.CreateTable,
) (storageReplaced bool, err error) {
	for _, region := range cmd.Regions {
		for _, replica := range region.Replicas {
			current, ok := registered(metasrv.NodeID(replica.NodeId))
			if !ok {
				return false, metasrv.ErrStaleIncarnation.With("table %q: planned node %d is no longer registered. Create the table again",
					catalog.NameOf(cmd.Name), replica.NodeId)
			}
			if uint64(current.Incarnation) != replica.Incarnation {
				return false, metasrv.ErrStaleIncarnation.With("table %q: planned node %d has registered again (its incarnation is %d, but the table was planned for %d). Create the table again",
					catalog.NameOf(cmd.Name), replica.NodeId, current.Incarnation, replica.Incarnation)
			}
			if current.Draining && version >= rejectDrainingMinVersion {
				return false, metasrv.ErrStaleIncarnation.With("table %q: planned node %d gets no replicas, because it is being drained or was drained. Create the table again",
					catalog.NameOf(cmd.Name), replica.NodeId)
			}
			if err := checkStore(metasrv.NodeID(replica.NodeId), current.SharedStore, metasrv.StoreID(cmd.SharedStoreId)); err != nil {
				return false, err
			}
			storageReplaced = storageReplaced || current.StorageGeneration > 0
		}
	}
	return storageReplaced, nil
}

// fillInitialRoute overwrites route with a new table's route, and assigns replica ids. The first
// replica of each region becomes its leader. It sets every field, because leftovers in the reused
// record would make members diverge.
func fillInitialRoute(tx state.Tx, route *storagepb.RouteRecord, table metasrv.TableID, planned []*storagepb.PlannedRegion, epoch uint64) {
	count := 0
	for _, p := range planned {
		count += len(p.Replicas)
	}
	next := state.AllocSequenceRange(tx, replicaIDSequenceKey, firstReplicaID, uint64(count))
	var regionSlab wire.Slab[storagepb.RegionRecord]
	var replicaSlab wire.Slab[storagepb.ReplicaRecord]
	regions := regionSlab.Alloc(route.Regions, len(planned), 1)
	for i, p := range planned {
		number := uint32(i)
		replicas := replicaSlab.Alloc(regions[i].Replicas, len(p.Replicas), len(planned)-i)
		for j, planned := range p.Replicas {
			*replicas[j] = storagepb.ReplicaRecord{ReplicaId: next, NodeId: planned.NodeId, PlannedIncarnation: planned.Incarnation}
			next++
		}
		*regions[i] = storagepb.RegionRecord{
			RegionId: uint64(metasrv.NewRegionID(table, number)), PartitionNumber: number, Partition: p.Partition,
			LeaderEpoch: epoch, ConfVersion: 1, LeaderReplicaId: replicas[0].ReplicaId, Replicas: replicas,
		}
	}
	*route = storagepb.RouteRecord{TableId: uint64(table), RouteVersion: 1, Regions: regions}
}
