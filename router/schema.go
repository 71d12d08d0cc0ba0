package router

import (
	"errors"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// minVersionForChange returns the minimum command version that cmd requires.
func minVersionForChange(cmd *storagepb.ChangeTable) uint32 {
	if slices.ContainsFunc(cmd.GetChanges(), schema.IsMinInSync) {
		return config.MinInSyncMinVersion
	}
	return catalog.ChangeTableMinVersion
}

// changeTable applies the CHANGE_TABLE command. Package catalog has the rules for the schema.
func (a *applier) changeTable(tx state.Tx, cmd *storagepb.ChangeTable) (*storagepb.TableResult, error) {
	announce := func(result *storagepb.TableResult, err error) (*storagepb.TableResult, error) {
		if err != nil {
			return nil, err
		}
		return result, AnnounceDefinition(tx, result.Table)
	}
	result, err := a.changeWithDatanodes(tx, cmd)
	if _, refused := errors.AsType[*metasrv.Error](err); refused && cmd.Replacement != nil {
		replace := &storagepb.AlterTable{TableId: cmd.TableId, ExpectedSchemaVersion: cmd.ExpectedSchemaVersion, Schema: cmd.Replacement}
		return announce(catalog.AlterTable(tx, replace))
	}
	if errors.Is(err, metasrv.ErrNodeLacksAbility) && tx.ClusterVersion() >= catalog.LimitsMinVersion && catalog.ChangesOnlyLimits(cmd) {
		return announce(catalog.AlterOptions(tx, cmd)) // datanodes get their shares without the schema
	}
	if errors.Is(err, metasrv.ErrNodeLacksAbility) && len(cmd.Changes) == 1 && cmd.Changes[0].GetRenameTable() != nil {
		// The owners of a shared table get its name with a new epoch.
		if change, _ := catalog.PlanChange(tx, cmd); change != nil && change.Table.SharedStoreId != 0 {
			return a.renameTable(tx, &storagepb.RenameTable{Name: change.Table.Name, NewTableName: cmd.Changes[0].GetRenameTable().NewName})
		}
	}
	return result, err
}

// changeWithDatanodes makes a change that datanodes follow. It writes nothing if it fails.
func (a *applier) changeWithDatanodes(tx state.Tx, cmd *storagepb.ChangeTable) (*storagepb.TableResult, error) {
	change, err := catalog.PlanChange(tx, cmd)
	if err != nil {
		return nil, err
	}
	return a.redefine(tx, metasrv.TableID(change.Table.Id), func() (*storagepb.TableResult, error) { return a.storeChange(tx, change) })
}

func (a *applier) storeChange(tx state.Tx, change *catalog.Change) (*storagepb.TableResult, error) {
	id := metasrv.TableID(change.Table.Id)
	route, err := Route(tx, id)
	if err != nil {
		return nil, err
	}
	if change.MinInSync != nil {
		if err := a.changeMinInSync(tx, route, *change.MinInSync); err != nil {
			return nil, err
		}
	}
	if !change.Empty {
		if err := a.requireSchemaAbilities(tx, route, change.Schema); err != nil {
			return nil, err
		}
		if err := CheckSchemaIsNewest(tx, id); err != nil {
			return nil, err
		}
		route.RouteVersion++
		change.Store(tx, route.RouteVersion)
		putRoute(tx, route)
	}
	return &storagepb.TableResult{Table: change.Table, Route: &storagepb.RouteRecord{TableId: route.TableId, RouteVersion: route.RouteVersion}}, nil
}

// CheckSchemaIsNewest returns ErrSchemaNotRestored while datanodes may have a newer schema than a
// restored table. A change would replace that schema, and drop the columns that it has added.
func CheckSchemaIsNewest(v state.View, id metasrv.TableID) error {
	if IsTableUnreconciled(v, id) || isRouteUnverified(v, id) {
		return metasrv.ErrSchemaNotRestored.With("table %d waits for datanodes after a restore, and they may have a newer schema: see metactl quarantine show", id)
	}
	return nil
}

// requireSchemaAbilities is RequireAbility for all that s needs. It also refuses datanodes without
// region leases, because they get no instructions.
func (a *applier) requireSchemaAbilities(v state.View, route *storagepb.RouteRecord, s *metasrvpb.TableSchema) error {
	if s.GetVersion() == 0 {
		return nil
	}
	for _, ability := range schema.Abilities(s).List() {
		if err := RequireAbility(v, route, ability); err != nil {
			return err
		}
	}
	return a.checkGetInstructions(v, route, "gets no schemas")
}

// checkGetInstructions returns ErrNodeLacksAbility if a replica of route is on a datanode without
// region leases. The message says that the node has the given limitation.
func (a *applier) checkGetInstructions(v state.View, route *storagepb.RouteRecord, limitation string) error {
	checked := map[uint64]bool{}
	for _, replica := range allReplicas(route) {
		if checked[replica.NodeId] {
			continue
		}
		checked[replica.NodeId] = true
		if node, ok := a.registered(v, metasrv.NodeID(replica.NodeId)); ok && (!node.KeepsLeases || node.Group != "") {
			return metasrv.ErrNodeLacksAbility.With("datanode %d has a replica of table %d, but %s, because it is in a group or keeps no leases",
				replica.NodeId, route.TableId, limitation)
		}
	}
	return nil
}

// schemaForNewReplica returns the schema of the table's other replicas. A datanode that follows no
// schemas gets that of the last AlterTable, which its database may have applied by itself.
func schemaForNewReplica(v state.View, id metasrv.NodeID, table *storagepb.TableRecord) *metasrvpb.TableSchema {
	if table.ReplicaSchema != nil && table.ReplicaSchema.Version == 0 {
		if node, err := heartbeat.Node(v, id); err == nil && metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_ALTER).MissingIn(node.Info) != 0 {
			return table.Schema
		}
	}
	return catalog.ReplicaSchema(table)
}

// FindForBackup is like Find, but the table has the schema that a new replica would get. The rows
// in a backup have that schema, even after an AlterTable that the datanodes couldn't follow.
func FindForBackup(v state.View, name metasrv.TableName) (Record, error) {
	record, err := Find(v, name)
	if err != nil {
		return Record{}, err
	}
	for _, replica := range allReplicas(record.Route) {
		record.Table.Schema = schemaForNewReplica(v, metasrv.NodeID(replica.NodeId), record.Table)
		break
	}
	return record, nil
}

// compareSchemas adds one SetSchema to result if any reported replica of a table is behind.
// It doesn't read the route, so it includes regions under construction.
func compareSchemas(v state.View, id metasrv.TableID, report []heartbeat.RegionReport, result *heartbeat.ComparisonResult) error {
	value := catalog.TableValue(v, id)
	if !catalog.IsMaintained(catalog.StateIn(value)) {
		return nil
	}
	version := catalog.ReplicaSchemaVersionIn(value)
	for i := range report {
		if r := &report[i]; r.SchemaVersion > version {
			result.SchemaAhead = true
		} else if r.SchemaVersion < version && r.LeaderEpoch != 0 && result.SchemaBehind == 0 {
			result.SchemaBehind = r.Region
		}
	}
	if result.SchemaBehind == 0 {
		return nil
	}
	table, err := decodeWithoutRule(value)
	result.Instructions = append(result.Instructions, &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_SetSchema{
		SetSchema: &metasrvpb.SetSchema{TableId: table.Id, TableName: table.Name, Schema: catalog.ReplicaSchema(table)},
	}})
	return err
}
