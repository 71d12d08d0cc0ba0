package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// announceDefinitionMinVersion is the cluster version from which AnnounceDefinition has an effect.
const announceDefinitionMinVersion = 6

// RenameHook updates the records of other packages after a table has lost the name former.
type RenameHook func(tx state.Tx, table *storagepb.TableRecord, former metasrv.TableName) error

// redefine calls change, which may give the table id another name or schema, and returns its
// result. All commands of clients that do so pass through it (rules 29 and 31).
func (a *applier) redefine(tx state.Tx, id metasrv.TableID, change func() (*storagepb.TableResult, error)) (*storagepb.TableResult, error) {
	before, err := catalog.GetStoredTable(tx, id)
	if err != nil {
		return nil, err
	}
	result, err := change()
	if err != nil || tx.ClusterVersion() < catalog.TableIdentityMinVersion {
		return result, err
	}
	if result.Table.Schema.GetVersion() != catalog.ReplicaSchemaVersionIn(before.Value) {
		if err := CheckSchemaIsNewest(tx, id); err != nil {
			return nil, err
		}
	}
	if catalog.Name(result.Table) == before.Name {
		return result, nil
	}
	if err := a.fenceFormerName(tx, result); err != nil {
		return nil, err
	}
	return result, a.onRename(tx, result.Table, before.Name)
}

// fenceFormerName makes the replicas of a renamed table refuse the routes with its former name,
// which may soon mean another table.
func (a *applier) fenceFormerName(tx state.Tx, result *storagepb.TableResult) error {
	id := metasrv.TableID(result.Table.Id)
	if result.Table.Schema.GetVersion() == 0 { // its datanodes get no schemas
		return a.fenceClients(tx, id)
	}
	route, err := Route(tx, id)
	if err != nil {
		return err
	}
	if result.Route == nil { // otherwise the command has raised the version
		route.RouteVersion++
		putRoute(tx, route)
	}
	catalog.RefuseOlderRoutes(tx, result.Table, route.RouteVersion)
	return nil
}

// AnnounceDefinition has the owners of a shared table store its changed definition, so that a
// restore finds it. It raises the conf_version of the regions whose owners have ABILITY_REDEFINE.
// It does nothing for other tables, or below cluster version 6.
func AnnounceDefinition(tx state.Tx, table *storagepb.TableRecord) error {
	if table.SharedStoreId == 0 || tx.ClusterVersion() < announceDefinitionMinVersion {
		return nil
	}
	route, err := Route(tx, metasrv.TableID(table.Id))
	if err != nil {
		return err
	}
	able := map[uint64]bool{}
	changed := false
	for _, region := range route.Regions {
		owner := replicaOf(region, region.LeaderReplicaId).GetNodeId()
		if _, known := able[owner]; !known {
			node, _ := heartbeat.Node(tx, metasrv.NodeID(owner)) // a removed node has no abilities
			able[owner] = slices.Contains(node.GetInfo().GetAbilities(), metasrvpb.Ability_ABILITY_REDEFINE)
		}
		if able[owner] && !region.Demoting { // the next owner opens the region with the definition
			region.ConfVersion++
			changed = true
		}
	}
	if changed {
		route.RouteVersion++
		putRoute(tx, route)
	}
	return nil
}

// renameTable applies the RENAME_AND_FENCE command.
func (a *applier) renameTable(tx state.Tx, cmd *storagepb.RenameTable) (*storagepb.TableResult, error) {
	table, err := catalog.FindTable(tx, catalog.NameOf(cmd.Name))
	if err != nil {
		return nil, err
	}
	return a.redefine(tx, metasrv.TableID(table.Id), func() (*storagepb.TableResult, error) { return catalog.Rename(tx, cmd) })
}
