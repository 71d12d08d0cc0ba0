package raftfsm

import (
	"github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// goldenMinInSync has the minimums of in-sync replicas and the recreation of version 5.
func goldenMinInSync(g *goldenLog) {
	const table = 1 << 23
	region := &storagepb.RegionRecord{RegionId: table << 32, LeaderReplicaId: 9081}
	for _, node := range []uint64{81, 82} {
		region.Replicas = append(region.Replicas, &storagepb.ReplicaRecord{ReplicaId: 9000 + node, NodeId: node, InSync: true})
		g.add(cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: node, Addr: "10.0.0.81:4001"},
			Info: &metasrvpb.NodeInfo{KeepsLeases: true, StorageUuid: "s", Abilities: []metasrvpb.Ability{metasrvpb.Ability_ABILITY_MIN_IN_SYNC}},
		}))
	}
	regions := []*storagepb.RegionRecord{region}
	set := func(n uint32) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_CHANGE_TABLE, &storagepb.ChangeTable{TableId: table, Changes: []*metasrvpb.TableChange{schema.SetMinInSync(n)}})
	}
	const configure = storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER
	definition := &metasrvpb.Table{Id: table, TableName: goldenName("safe"), Schema: goldenSchema("host")}
	g.add(
		cmd(storagepb.CommandKind_COMMAND_KIND_RESTORE_TABLES, &storagepb.RestoreTables{Tables: []*storagepb.RestoreTable{
			{TableId: table, Action: storagepb.RestoreAction_RESTORE_ACTION_ADOPT, Regions: regions, Definition: definition},
			{TableId: table, Action: storagepb.RestoreAction_RESTORE_ACTION_ELECT, Regions: regions, MinInSyncReplicas: 2, MinInSyncIsExplicit: true},
		}}),
		set(3), // refused: it has two replicas
		set(1), set(0),
		cmd(configure, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_MinInSyncReplicas{MinInSyncReplicas: 3}}),
		cmd(configure, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_StateQuotaBytes{StateQuotaBytes: 1}}), // refused
		cmd(configure, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_StateQuotaBytes{StateQuotaBytes: 1 << 20}}),
		cmd(configure, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_ZoneFailover{ZoneFailover: true}}),
		cmd(storagepb.CommandKind_COMMAND_KIND_APPLY_MIN_IN_SYNC_DEFAULT, &storagepb.ApplyMinInSyncDefault{TableIds: []uint64{1, 1027, table}}),
		changes(&storagepb.RegionChange{
			RegionId: region.RegionId, LeaderEpoch: 1, ConfVersion: 6,
			Change: &storagepb.RegionChange_Recreate{Recreate: &storagepb.AddReplica{NodeId: 81, Incarnation: 37}},
		}),
	)
}

// goldenTimersAndStops has the timers and the reserved stops of version 5.
func goldenTimersAndStops(g *goldenLog) {
	timer := &storagepb.TimerRecord{Kind: storagepb.TimerKind_TIMER_KIND_DATANODE_SILENT, Id: 81, Fingerprint: 3, ElapsedMs: 10_000}
	reserve := cmd(storagepb.CommandKind_COMMAND_KIND_RESERVE_STOPS, &storagepb.StopReservations{Stops: []*storagepb.StopRecord{
		{MemberId: "a", Holder: "x", DeadlineMs: 1 << 50}, {MemberId: "b", Holder: "y", DeadlineMs: 1 << 50},
		{NodeId: 81, ProcessId: 1, Holder: "x", DeadlineMs: 1 << 50}, // the node has restarted
	}})
	g.add(
		cmd(storagepb.CommandKind_COMMAND_KIND_STORE_TIMERS, &storagepb.Timers{Timers: []*storagepb.TimerRecord{timer}}),
		reserve, reserve, // the second is refused
		cmd(storagepb.CommandKind_COMMAND_KIND_RELEASE_STOPS, &storagepb.ReleaseStops{NodeIds: []uint64{81}, MemberIds: []string{"a", "b"}, Holder: "x"}),
	)
}

// goldenEvents has the event log of version 5.
func goldenEvents(g *goldenLog) {
	const kind = storagepb.CommandKind_COMMAND_KIND_RECORD_EVENTS
	down := &storagepb.EventRecord{
		Event: &metasrvpb.Event{TimeMs: 1000, Kind: "node_down"}, Class: storagepb.EventClass_EVENT_CLASS_NODE, NodeIds: []uint64{81},
	}
	first := cmd(kind, &storagepb.RecordEvents{
		Cursor: &storagepb.EventCursor{Batch: 1, Revision: 7}, Events: []*storagepb.EventRecord{down},
		Conditions: []*storagepb.EventCondition{{Key: "leader", Value: "a"}, {Key: "outage/81", Value: "node_down"}},
	})
	g.add(
		first, first, // the second has no effect
		cmd(kind, &storagepb.RecordEvents{Cursor: &storagepb.EventCursor{Batch: 2}, Events: []*storagepb.EventRecord{{}}}), // refused
		cmd(kind, &storagepb.RecordEvents{Cursor: &storagepb.EventCursor{Batch: 2}, Conditions: []*storagepb.EventCondition{{Key: "outage/81"}}}),
	)
}
