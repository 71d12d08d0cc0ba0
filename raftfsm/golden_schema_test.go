package raftfsm

import (
	"github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// goldenSchemaChanges has CHANGE_TABLE, which version 4 added.
func goldenSchemaChanges(g *goldenLog) {
	const node, table = 77, 1 << 20
	change := func(changes ...*metasrvpb.TableChange) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_CHANGE_TABLE, &storagepb.ChangeTable{Name: goldenName("altered"), Changes: changes})
	}
	restore := func(change *storagepb.RestoreTable) *storagepb.Command {
		change.TableId = table
		return cmd(storagepb.CommandKind_COMMAND_KIND_RESTORE_TABLES, &storagepb.RestoreTables{Tables: []*storagepb.RestoreTable{change}})
	}
	column := &metasrvpb.Column{Name: "a", Type: metasrvpb.DataType_DATA_TYPE_INT64, Nullable: true, Id: 5}
	alter := func(version uint64, columns ...*metasrvpb.Column) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_CHANGE_TABLE, &storagepb.ChangeTable{
			TableId: table, ExpectedSchemaVersion: version, Replacement: &metasrvpb.TableSchema{Columns: columns, Options: map[string]string{"ttl": "1s"}},
		})
	}
	other := &metasrvpb.Column{Name: "b", Type: column.Type, Nullable: true}
	regions := []*storagepb.RegionRecord{{RegionId: table << 32, LeaderReplicaId: 900, Replicas: []*storagepb.ReplicaRecord{{ReplicaId: 900, NodeId: node, InSync: true}}}}
	g.add(
		cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: node, Addr: "10.0.0.77:4001"},
			Info: &metasrvpb.NodeInfo{KeepsLeases: true, StorageUuid: "s77", Abilities: []metasrvpb.Ability{metasrvpb.Ability_ABILITY_ALTER}},
		}),
		restore(&storagepb.RestoreTable{Action: storagepb.RestoreAction_RESTORE_ACTION_ADOPT, Regions: regions, Definition: &metasrvpb.Table{
			Id: table, TableName: goldenName("unaltered"), Schema: goldenSchema("host"),
		}}),
		restore(&storagepb.RestoreTable{Action: storagepb.RestoreAction_RESTORE_ACTION_ADOPT_SCHEMA, Definition: &metasrvpb.Table{
			Id: table, TableName: goldenName("altered"), Schema: &metasrvpb.TableSchema{Version: 4, LastColumnId: 6, Columns: []*metasrvpb.Column{column}},
		}}),
		change(schema.SetOption("k", "v")), // refused: its region waits
		restore(&storagepb.RestoreTable{Action: storagepb.RestoreAction_RESTORE_ACTION_ELECT, Regions: regions}),
		change(schema.RenameColumn("a", "b"), schema.AddColumn(column), schema.SetOption("k", "v")),
		change(schema.EnsureColumn(column)), // changes nothing
		change(schema.AddColumn(column)),    // refused
		alter(5, column),                    // datanodes can't follow
		change(schema.DropColumn("a")),      // refused
		alter(6, other, column),
		change(schema.DropColumn("b"), schema.RenameTable("renamed")),
		alter(8, other),
	)
}

// goldenLimits changes the limits of a table whose datanodes follow no schemas.
func goldenLimits(g *goldenLog) {
	change := func(changes ...*metasrvpb.TableChange) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_CHANGE_TABLE, &storagepb.ChangeTable{Name: goldenName("safe"), Changes: changes})
	}
	g.add(
		change(schema.SetOption(schema.OptionMaxRCUs, "5"), schema.SetOption(schema.OptionMaxWCUs, "7")),
		change(schema.UnsetOption(schema.OptionMaxWCUs), schema.SetOption("k", "v")), // refused
		change(schema.UnsetOption(schema.OptionMaxRCUs)),
	)
}
