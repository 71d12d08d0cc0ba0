package raftfsm

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// goldenRetention has the commands for retained tables, which version 4 added.
func goldenRetention(g *goldenLog) {
	create := cmd(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, &storagepb.CreateTable{
		Name: goldenName("kept"), Commit: true, Regions: []*storagepb.PlannedRegion{{Replicas: []*storagepb.PlannedReplica{{NodeId: 2, Incarnation: 2}}}},
	})
	drop := cmd(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: goldenName("kept"), Retain: true, WallTimeMs: 9})
	undrop := func(as string) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_UNDROP_TABLE, &storagepb.UndropTable{Name: goldenName("kept"), NewTableName: as, WallTimeMs: 10})
	}
	purge := func(ifExpired bool) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_PURGE_TABLE, &storagepb.PurgeTable{Name: goldenName("kept"), IfExpired: ifExpired})
	}
	g.add(
		cmd(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_DropRetentionMs{DropRetentionMs: 60_000}}),
		create, drop, create, undrop(""), undrop("back"), // the first is refused: the name is taken
		drop, purge(true), purge(false), // the first is refused: too early
		create, drop,
	)
}

// goldenExpiringKeys has keys with a holder, which version 4 added.
func goldenExpiringKeys(g *goldenLog) {
	const holder = 6
	put := func(key string) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_PUT, &storagepb.Put{Key: []byte(key), Holder: holder, PrevKv: true})
	}
	g.add(
		cmd(storagepb.CommandKind_COMMAND_KIND_OPEN_HOLDER, &storagepb.OpenHolder{TtlMs: 1000}),
		put("held"), put("held"), put("detached"), goldenPut("detached", "1"),
	)
	g.add(cmd(storagepb.CommandKind_COMMAND_KIND_CLOSE_HOLDER, &storagepb.CloseHolder{Holder: holder}), put("held")) // the put is refused
}

// goldenTableIdentity has the renames, rules and drops of version 5, for the table "back".
func goldenTableIdentity(g *goldenLog) {
	rule := func(name string, id uint64) *storagepb.Command {
		r := &metasrvpb.PlacementRule{Name: name, TableName: goldenName("back"), TableId: id, Spread: "zone"}
		return cmd(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Rule{Rule: r}})
	}
	g.add(
		rule("named", 0), rule("bound", 1024),
		cmd(storagepb.CommandKind_COMMAND_KIND_RENAME_AND_FENCE, &storagepb.RenameTable{Name: goldenName("back"), NewTableName: "fenced"}),
		cmd(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: goldenName("fenced"), TableId: 1}), // refused
	)
}
