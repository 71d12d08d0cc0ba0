package router

import (
	"errors"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreTablesMinVersion is the command version that introduced RESTORE_TABLES.
const RestoreTablesMinVersion = 4

// minVersionForRestore returns the minimum command version that cmd requires.
func minVersionForRestore(cmd *storagepb.RestoreTables) uint32 {
	needsVersion6 := func(r *storagepb.RegionRecord) bool {
		return len(r.GetEpochStarts()) > 0 || slices.ContainsFunc(r.GetReplicas(), (*storagepb.ReplicaRecord).GetEligible)
	}
	isAbilityOfVersion6 := func(a metasrvpb.Ability) bool {
		return a == metasrvpb.Ability_ABILITY_ELIGIBLE_REPLICAS || a == metasrvpb.Ability_ABILITY_PRELOAD || a == metasrvpb.Ability_ABILITY_REDEFINE
	}
	for _, table := range cmd.GetTables() {
		if slices.ContainsFunc(table.GetRegions(), needsVersion6) || slices.ContainsFunc(table.GetRequiredAbilities(), isAbilityOfVersion6) {
			return EpochStartsMinVersion
		}
	}
	hasWatermark := func(r *storagepb.RegionRecord) bool { return watermark.IsSet(r) || r.GetRecoveredEpoch() != 0 }
	for _, table := range cmd.GetTables() {
		hasMinInSync := table.GetMinInSyncReplicas() > 0 || table.GetMinInSyncIsExplicit() ||
			slices.Contains(table.GetRequiredAbilities(), metasrvpb.Ability_ABILITY_MIN_IN_SYNC)
		isShared := table.GetDefinition().GetSharedStoreId() != 0 ||
			slices.Contains(table.GetRequiredAbilities(), metasrvpb.Ability_ABILITY_SHARED_STORAGE)
		if len(table.GetForks()) > 0 || hasMinInSync || isShared || slices.ContainsFunc(table.GetRegions(), hasWatermark) {
			return watermark.MinVersion
		}
	}
	return RestoreTablesMinVersion
}

// restoreTables applies the RESTORE_TABLES command, which reconciles restored tables with the
// datanodes' reports. It returns ErrInvalidArgument for a change that could corrupt the state.
func (a *applier) restoreTables(tx state.Tx, cmd *storagepb.RestoreTables) (*storagepb.RestoreTablesResult, error) {
	if cmd.MaxTableId >= math.MaxUint32 {
		return nil, metasrv.InvalidArgument("max_table_id", "is %d, so no table could be created any more", cmd.MaxTableId)
	}
	catalog.SkipTableIDs(tx, metasrv.TableID(cmd.MaxTableId))
	if err := errors.Join(setMayHaveOrphans(tx, cmd.KnownNodes, false), setMayHaveOrphans(tx, cmd.OrphanNodes, true)); err != nil {
		return nil, err
	}
	result := &storagepb.RestoreTablesResult{}
	for _, change := range cmd.Tables {
		changed, err := a.restoreTable(tx, change)
		if err != nil {
			return nil, err
		}
		if !changed {
			continue
		}
		restoreForks(tx, change.Forks)
		if err := restoreMinInSync(tx, change); err != nil {
			return nil, err
		}
		result.Changed++
	}
	return result, nil
}

// tableRestore is the context for applying one RestoreTable action.
type tableRestore struct {
	tx  state.Tx
	id  metasrv.TableID
	cmd *storagepb.RestoreTable
	// Record is the table and its route, or empty if the table doesn't exist. waiting holds the
	// regions that are not yet reconciled, as they were in the backup.
	Record
	waiting *storagepb.RouteRecord
	outcome *storagepb.RestoredTable
}

func (a *applier) restoreTable(tx state.Tx, cmd *storagepb.RestoreTable) (changed bool, err error) {
	r := &tableRestore{tx: tx, id: metasrv.TableID(cmd.TableId), cmd: cmd}
	if r.Record, err = tableOrEmpty(tx, r.id); err != nil {
		return false, err
	}
	if r.waiting, err = UnreconciledRoute(tx, r.id); err != nil {
		return false, err
	}
	if r.outcome, err = Restored(tx, r.id); err != nil {
		return false, err
	}
	public := r.waiting != nil && catalog.IsMaintained(r.Table.GetState())
	if IsShared(r.Route) && cmd.Action == storagepb.RestoreAction_RESTORE_ACTION_ELECT {
		return public && r.assignOwners(), nil
	}
	if err := validateRestoredRegions(r.id, cmd.Regions); err != nil {
		return false, err
	}
	creating := r.waiting != nil && r.Table.GetState() == metasrvpb.TableState_TABLE_STATE_CREATING
	switch action := cmd.Action; {
	case action == storagepb.RestoreAction_RESTORE_ACTION_ELECT && public:
		return r.assignLeaders(), nil
	case action == storagepb.RestoreAction_RESTORE_ACTION_REPLACE_REGIONS && public:
		return r.replaceRegions()
	case action == storagepb.RestoreAction_RESTORE_ACTION_ADOPT && r.Table == nil:
		return r.addReportedTable()
	case action == storagepb.RestoreAction_RESTORE_ACTION_SET_ASIDE && (public || creating) && len(r.waiting.Regions) == len(r.Route.Regions):
		r.softDeleteTable()
	case action == storagepb.RestoreAction_RESTORE_ACTION_DISCARD:
		r.outcome.Discarded, r.outcome.DroppedTable, r.outcome.DroppedRoute = true, nil, nil
		putRestoredTable(tx, r.outcome)
	case action == storagepb.RestoreAction_RESTORE_ACTION_PUBLISH && creating:
		return true, r.publishTable()
	case action == storagepb.RestoreAction_RESTORE_ACTION_ADOPT_SCHEMA:
		return r.adoptSchema(a.onRename)
	case action == storagepb.RestoreAction_RESTORE_ACTION_SUSPEND:
		return r.clearUnverifiedLeaders()
	case action == storagepb.RestoreAction_RESTORE_ACTION_RELEASE && creating, action == storagepb.RestoreAction_RESTORE_ACTION_VERIFY && isRouteUnverified(tx, r.id):
		deleteBackupRoute(tx, r.id)
	default:
		return false, nil
	}
	return true, nil
}

// validateRestoredRegions returns ErrInvalidArgument if a region belongs to another table, or has
// an invalid leader or replica list.
func validateRestoredRegions(table metasrv.TableID, regions []*storagepb.RegionRecord) error {
	for _, region := range regions {
		id := metasrv.RegionID(region.RegionId)
		leader := replicaOf(region, region.LeaderReplicaId)
		if id.Table() != table || len(region.Replicas) > MaxReplicas || !AwaitsRestore(region) && (!leader.GetInSync() || leader.Learner) {
			return metasrv.InvalidArgument("regions", "region %s is of another table than %d, has too many replicas, or its leader is not in sync", id, table)
		}
		for i, replica := range region.Replicas {
			twice := slices.ContainsFunc(region.Replicas[:i], func(r *storagepb.ReplicaRecord) bool {
				return r.NodeId == replica.NodeId || r.ReplicaId == replica.ReplicaId
			})
			if twice || replica.NodeId == 0 || replica.ReplicaId == 0 {
				return metasrv.InvalidArgument("regions", "a replica of region %s lacks an id or a node, or is listed twice", id)
			}
		}
	}
	return nil
}

// assignLeaders assigns the command's leaders and replicas to regions that are leaderless after a
// restore. Each new epoch is higher than any that datanodes have seen.
func (r *tableRestore) assignLeaders() (changed bool) {
	var compared []*storagepb.RegionRecord
	elected := RegionMap(r.cmd.Regions)
	before, factor := proto.CloneOf(r.outcome), ReplicationFactor(r.Route)
	r.waiting.Regions = slices.DeleteFunc(r.waiting.Regions, func(backup *storagepb.RegionRecord) bool {
		next, region := elected[backup.RegionId], FindRegion(r.Route, metasrv.RegionID(backup.RegionId))
		if AwaitsRestore(next) {
			return false
		}
		region.LeaderEpoch, region.ConfVersion = max(region.LeaderEpoch, next.LeaderEpoch+1), max(region.ConfVersion, next.ConfVersion)+1
		region.LeaderReplicaId, region.Replicas = next.LeaderReplicaId, next.Replicas
		watermark.Raise(region, watermark.Of(next))
		if r.tx.ClusterVersion() >= EpochStartsMinVersion { // the elections since the backup are unknown
			region.EpochStarts = []*storagepb.EpochStart{{LeaderEpoch: region.LeaderEpoch}}
		}
		compared = append(compared, &storagepb.RegionRecord{RegionId: next.RegionId, ConfVersion: next.ConfVersion})
		if len(region.Replicas) < int(factor) {
			pinReplicationFactor(r.tx, r.Route, factor) // repair ignores a factor that is only implied
		}
		r.countDifferences(backup, region)
		changed = true
		return true
	})
	if !changed {
		return false
	}
	r.Route.RouteVersion++
	putRoute(r.tx, r.Route)
	putUnreconciledRoute(r.tx, r.waiting)
	addComparedRegions(r.tx, r.id, compared)
	if r.outcome.ForcedRegions += r.cmd.ForcedRegions; !proto.Equal(before, r.outcome) {
		putRestoredTable(r.tx, r.outcome)
	}
	return true
}

// countDifferences updates the restore statistics if region differs from backup. It also advances
// the id sequence past any new replica ids.
func (r *tableRestore) countDifferences(backup, region *storagepb.RegionRecord) {
	differs := backup.LeaderReplicaId != region.LeaderReplicaId || len(backup.Replicas) != len(region.Replicas)
	for _, replica := range region.Replicas {
		if replicaOf(backup, replica.ReplicaId) == nil {
			state.AdvanceSequencePast(r.tx, replicaIDSequenceKey, firstReplicaID, replica.ReplicaId)
			r.outcome.AdoptedReplicas++
			differs = true
		}
	}
	if differs {
		r.outcome.ChangedRegions++
	}
}

// addReportedTable adds a table that datanodes report but the restored state lacks. It uses the
// records saved by softDeleteTable, or else the definition in the command.
func (r *tableRestore) addReportedTable() (changed bool, err error) {
	table, route := r.outcome.DroppedTable, r.outcome.DroppedRoute
	waiting := &storagepb.RouteRecord{TableId: uint64(r.id)}
	switch {
	case table != nil:
		waiting.Regions = proto.CloneOf(route).Regions
		if IsShared(route) && r.cmd.Definition.GetId() == table.Id {
			table = r.tableFromDefinition()
		}
	case r.cmd.Definition == nil || r.outcome.CreatedLater || r.outcome.Discarded:
		return false, nil
	default:
		table = r.tableFromDefinition()
		if route, err = r.routeFromDefinition(); err != nil {
			return false, err
		}
		for _, region := range route.Regions {
			waiting.Regions = append(waiting.Regions, &storagepb.RegionRecord{
				RegionId: region.RegionId, PartitionNumber: region.PartitionNumber, LeaderEpoch: region.LeaderEpoch, Lineage: region.Lineage,
			})
		}
		r.outcome.CreatedLater, r.outcome.NewlyAdopted = true, true
	}
	AddAbilities(route, schema.Abilities(table.Schema))
	renamed, err := catalog.Reinstate(r.tx, table)
	if err != nil {
		return false, err
	}
	if renamed {
		r.outcome.WantedName = table.Name
	}
	floor := state.VersionRate.MinAfterRestore(r.tx)
	for _, region := range route.Regions {
		region.LeaderEpoch, region.ConfVersion = max(region.LeaderEpoch+1, floor), max(region.ConfVersion+1, floor)
	}
	route.RouteVersion = max(route.RouteVersion+1, floor)
	r.storeUnreconciledRoute(route, waiting)
	r.outcome.DroppedTable, r.outcome.DroppedRoute = nil, nil
	putRestoredTable(r.tx, r.outcome)
	return true, nil
}

// storeUnreconciledRoute stores the route of a table that becomes PUBLIC after a restore, and marks
// it for reconciliation with datanode reports. backup is the route as of the backup, and must list
// all regions.
func (r *tableRestore) storeUnreconciledRoute(route, backup *storagepb.RouteRecord) {
	for _, region := range slices.Concat(route.Regions, backup.Regions) {
		if leader := replicaOf(region, region.LeaderReplicaId); !leader.GetInSync() { // initialize the in-sync set, like commitTable
			for _, replica := range region.Replicas {
				replica.InSync = true
			}
		}
	}
	markForReconciliation(r.tx, route, backup, NodeLookupFunc(heartbeat.Registration).cached(r.tx))
	putRoute(r.tx, route)
}

// clearUnverifiedLeaders clears the region leaders of a table that still uses its route from the
// backup (see UnverifiedRoute). The regions stay leaderless until they are reconciled with datanode
// reports.
func (r *tableRestore) clearUnverifiedLeaders() (changed bool, err error) {
	backup, err := UnverifiedRoute(r.tx, r.id)
	if backup == nil {
		return false, err
	}
	deleteBackupRoute(r.tx, r.id)
	clearLeaders(r.tx, r.Route, backup)
	r.Route.RouteVersion++
	putRoute(r.tx, r.Route)
	return true, nil
}

// tableFromDefinition builds the record for the table definition in r.cmd.
func (r *tableRestore) tableFromDefinition() *storagepb.TableRecord {
	table := catalog.FromTable(r.cmd.Definition)
	if table.State == metasrvpb.TableState_TABLE_STATE_RETAINED && r.tx.ClusterVersion() >= catalog.TableIdentityMinVersion {
		table.Retention, table.SchemaVersion = &metasrvpb.Retention{}, max(table.SchemaVersion, state.VersionRate.MinAfterRestore(r.tx))
		catalog.SkipTableIDs(r.tx, r.id)
	}
	return table
}

// routeFromDefinition builds the route for the table definition in r.cmd, whose regions must be in
// partition order.
func (r *tableRestore) routeFromDefinition() (*storagepb.RouteRecord, error) {
	count, err := CountRegions(r.cmd.Definition)
	if err != nil {
		return nil, err
	}
	replicated := r.cmd.Definition.SharedStoreId != 0 ||
		slices.ContainsFunc(r.cmd.Regions, func(region *storagepb.RegionRecord) bool { return len(region.Replicas) > 0 })
	if r.cmd.Definition.Id != uint64(r.id) || len(r.cmd.Regions) != count || r.cmd.Replicas > MaxReplicas || !replicated {
		return nil, metasrv.InvalidArgument("definition", "doesn't fit the id, the regions or the replicas of table %d", r.id)
	}
	route := &storagepb.RouteRecord{TableId: uint64(r.id), Replicas: r.cmd.Replicas}
	markShared(route, r.cmd.Definition.SharedStoreId)
	listed := make(map[uint64]bool, count)
	for i, region := range r.cmd.Regions {
		if listed[region.RegionId] {
			return nil, metasrv.InvalidArgument("regions", "region %s is listed twice", metasrv.RegionID(region.RegionId))
		}
		listed[region.RegionId] = true
		route.Regions = append(route.Regions, &storagepb.RegionRecord{
			RegionId: region.RegionId, PartitionNumber: uint32(i), LeaderEpoch: region.LeaderEpoch, Replicas: region.Replicas, Lineage: region.Lineage,
		})
	}
	if r.adoptRequirements(route); route.Regions[0].Lineage != nil {
		return route, CheckRestoredRule(r.cmd.Definition.PartitionRule, r.cmd.Definition.Schema, route.Regions)
	}
	return route, nil
}

// CountRegions validates a table definition, and returns its number of regions. It returns
// ErrInvalidArgument if the definition is invalid.
func CountRegions(definition *metasrvpb.Table) (int, error) {
	if id := definition.GetId(); id < uint64(metasrv.FirstTableID) || id >= math.MaxUint32 {
		return 0, metasrv.InvalidArgument("id", "%d is not the id of a table", id)
	}
	regions, err := PlanRegions(&metasrvpb.CreateRequest{
		TableName: definition.TableName, Schema: definition.Schema, PartitionRule: definition.PartitionRule, TableInfo: definition.TableSchema,
	})
	return len(regions), err
}

// softDeleteTable soft-deletes a restored table: it removes the table and frees its name. It saves
// a copy of the records, in case a datanode reports the table later.
func (r *tableRestore) softDeleteTable() {
	r.Route.Regions = r.waiting.Regions
	r.outcome.DroppedTable, r.outcome.DroppedRoute = proto.CloneOf(r.Table), r.Route
	putRestoredTable(r.tx, r.outcome)
	catalog.Retire(r.tx, r.Table, metasrvpb.TableState_TABLE_STATE_DROPPING, "")
	removeTable(r.tx, r.id)
	deleteBackupRoute(r.tx, r.id)
}

// publishTable makes a CREATING table PUBLIC, because it was committed after the backup was taken.
func (r *tableRestore) publishTable() error {
	r.Route.RouteVersion++
	r.storeUnreconciledRoute(r.Route, r.waiting)
	r.outcome.CreatedLater, r.outcome.NewlyAdopted = true, true
	putRestoredTable(r.tx, r.outcome)
	return catalog.Publish(r.tx, r.Table, nil)
}
