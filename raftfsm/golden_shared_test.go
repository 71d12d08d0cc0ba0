package raftfsm

import (
	"github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// goldenSharedStorage has the life of a table in a shared store, of version 5.
func goldenSharedStorage(g *goldenLog) {
	const store, table, incarnation = 77, 1<<23 + 1, 40
	register := func(node uint64) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: node, Addr: "10.0.0.91:4001"},
			Info: &metasrvpb.NodeInfo{
				KeepsLeases: true, StorageUuid: "s", SharedStoreId: store, Abilities: []metasrvpb.Ability{metasrvpb.Ability_ABILITY_SHARED_STORAGE},
			},
		})
	}
	reassign := func(node, incarnation uint64) *storagepb.Command {
		return changes(&storagepb.RegionChange{
			RegionId: table << 32, LeaderEpoch: 2, ConfVersion: 2,
			Change: &storagepb.RegionChange_Reassign{Reassign: &storagepb.AddReplica{NodeId: node, Incarnation: incarnation}},
		})
	}
	purged := cmd(storagepb.CommandKind_COMMAND_KIND_CONFIRM_DROPPED, &storagepb.ConfirmDropped{PurgedTableIds: []uint64{table}})
	g.add(
		register(191), register(192),
		cmd(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, &storagepb.CreateTable{
			Name: goldenName("shared"), SharedStoreId: store, CreationToken: 91, CreationTimeoutMs: 60_000, WallTimeMs: 4,
			Regions: []*storagepb.PlannedRegion{{Replicas: []*storagepb.PlannedReplica{{NodeId: 191, Incarnation: incarnation}}}},
		}),
		cmd(storagepb.CommandKind_COMMAND_KIND_COMMIT_TABLE, &storagepb.CommitTable{TableId: table, CreationToken: 91}),
		reassign(81, 37), // refused: the node has local storage
		reassign(192, incarnation+1),
		register(192),
		purged, // no effect: the table is in use
		cmd(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: goldenName("shared")}),
		purged,
		cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{ // as the leader of an earlier release commits it
			Peer: &metasrvpb.Peer{Id: 193, Addr: "10.0.0.93:4001"},
			Info: &metasrvpb.NodeInfo{KeepsLeases: true, StorageUuid: "s", Abilities: []metasrvpb.Ability{metasrvpb.Ability_ABILITY_SHARED_STORAGE}},
		}),
	)
}

// goldenSharedDefinitions has changes of a shared table in version 6. Only node 196 can store them
// while its region stays open. A reassignment then sets a low watermark.
func goldenSharedDefinitions(g *goldenLog) {
	const store, table = 78, 1<<26 + 1
	abilities := []metasrvpb.Ability{metasrvpb.Ability_ABILITY_SHARED_STORAGE, metasrvpb.Ability_ABILITY_REDEFINE}
	register := func(node uint64, abilities []metasrvpb.Ability) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: node, Addr: "10.0.0.94:4001"},
			Info: &metasrvpb.NodeInfo{KeepsLeases: true, StorageUuid: "s", SharedStoreId: store, Abilities: abilities},
		})
	}
	region := func(node, incarnation uint64) *storagepb.PlannedRegion {
		return &storagepb.PlannedRegion{Replicas: []*storagepb.PlannedReplica{{NodeId: node, Incarnation: incarnation}}}
	}
	alter := cmd(storagepb.CommandKind_COMMAND_KIND_ALTER_TABLE, &storagepb.AlterTable{TableId: table, ExpectedSchemaVersion: 2, Schema: goldenSchema("host")})
	reassign := changes(&storagepb.RegionChange{
		RegionId: table<<32 + 1, LeaderEpoch: 2, ConfVersion: 2,
		Change: &storagepb.RegionChange_Reassign{Reassign: &storagepb.AddReplica{NodeId: 196, Incarnation: 49, WatermarkEpoch: 2, WatermarkSequence: 17}},
	})
	g.add(
		register(196, abilities), register(197, abilities[:1]),
		cmd(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, &storagepb.CreateTable{
			Name: goldenName("redefined"), Schema: goldenSchema("host"), SharedStoreId: store, CreationToken: 94, CreationTimeoutMs: 60_000, WallTimeMs: 4,
			Regions: []*storagepb.PlannedRegion{region(196, 49), region(197, 50)},
		}),
		cmd(storagepb.CommandKind_COMMAND_KIND_COMMIT_TABLE, &storagepb.CommitTable{TableId: table, CreationToken: 94}),
		alter,
		alter, // refused: the version has changed
		cmd(storagepb.CommandKind_COMMAND_KIND_CHANGE_TABLE, &storagepb.ChangeTable{
			TableId: table, ExpectedSchemaVersion: 3, Changes: []*metasrvpb.TableChange{schema.SetOption(schema.OptionMaxWCUs, "777")},
		}),
		reassign,
		reassign, // refused: the epoch has changed
	)
}
