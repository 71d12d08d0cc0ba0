package raftfsm

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// goldenTableBackups has the restore and the backups of a table, of version 6.
func goldenTableBackups(g *goldenLog) {
	const store, node, table, incarnation = 77, 194, 1<<23 + 2, 45
	restore := func(lastColumnID uint64) *storagepb.Command {
		schema := &metasrvpb.TableSchema{
			Columns: []*metasrvpb.Column{{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_STRING, Id: 3, OriginalName: "name"}},
			Version: 7, MinVersion: 5, MinRouteVersion: 9, LastColumnId: lastColumnID,
		}
		return cmd(storagepb.CommandKind_COMMAND_KIND_BEGIN_TABLE_RESTORE, &storagepb.BeginTableRestore{Source: "/backups/b1", Table: &storagepb.CreateTable{
			Name: goldenName("restored"), Schema: schema, SharedStoreId: store, CreationToken: 92, CreationTimeoutMs: 60_000, WallTimeMs: 4,
			Regions: []*storagepb.PlannedRegion{{Replicas: []*storagepb.PlannedReplica{{NodeId: node, Incarnation: incarnation}}}},
		}})
	}
	finish := func(id uint64, wallTimeMs int64, failure string) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_FINISH_TABLE_BACKUP, &storagepb.FinishTableBackup{
			TableId: id, Name: goldenName("restored"), BackupId: "b2", Location: "/backups", SizeBytes: 100, Error: failure,
			WallTimeMs: wallTimeMs, IntervalMs: 10,
		})
	}
	forget := func(name string) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_FORGET_TABLE_BACKUPS, &storagepb.ForgetTableBackups{Name: goldenName(name)})
	}
	abilities := []metasrvpb.Ability{metasrvpb.Ability_ABILITY_ALTER, metasrvpb.Ability_ABILITY_SHARED_STORAGE}
	g.add(
		cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: node, Addr: "10.0.0.94:4001"},
			Info: &metasrvpb.NodeInfo{KeepsLeases: true, StorageUuid: "s", SharedStoreId: store, Abilities: abilities},
		}),
		restore(2), // refused: the id of the column
		restore(4),
		restore(4), // refused: the name
		cmd(storagepb.CommandKind_COMMAND_KIND_COMMIT_TABLE, &storagepb.CommitTable{TableId: table, CreationToken: 92}),
		finish(table, 10, ""),
		forget("restored"),
		forget("missing"), // refused
		finish(table, 20, ""),
		finish(table, 30, ""),
		finish(table, 40, "the bucket is full"),
		finish(table+1, 50, ""), // of a table that is gone
	)
}
