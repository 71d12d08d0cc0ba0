package raftfsm

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// goldenEligibleReplicas has the eligible leader replicas and the epoch starts of version 6.
func goldenEligibleReplicas(g *goldenLog) {
	const table = 1 << 26
	region := &storagepb.RegionRecord{RegionId: table << 32, LeaderReplicaId: 9181, LeaderEpoch: 1, ConfVersion: 1}
	abilities := []metasrvpb.Ability{metasrvpb.Ability_ABILITY_MIN_IN_SYNC, metasrvpb.Ability_ABILITY_ELIGIBLE_REPLICAS}
	for _, node := range []uint64{181, 182, 183} {
		region.Replicas = append(region.Replicas, &storagepb.ReplicaRecord{ReplicaId: 9000 + node, NodeId: node, InSync: true})
		g.add(cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: node, Addr: "10.0.0.181:4001"},
			Info: &metasrvpb.NodeInfo{KeepsLeases: true, StorageUuid: "s", Abilities: abilities},
		}))
	}
	regions := []*storagepb.RegionRecord{region}
	definition := &metasrvpb.Table{Id: table, TableName: goldenName("eligible"), Schema: goldenSchema("host")}
	shrink := func(version uint64, set ...uint64) *storagepb.Command {
		return changes(&storagepb.RegionChange{
			RegionId: region.RegionId, LeaderEpoch: 2, ConfVersion: version,
			Change: &storagepb.RegionChange_SetInSync{SetInSync: &storagepb.SetInSync{ReplicaIds: set}},
		})
	}
	elect := func(replica uint64) *storagepb.Command {
		return changes(&storagepb.RegionChange{
			RegionId: region.RegionId, LeaderEpoch: 2, ConfVersion: 5,
			Change: &storagepb.RegionChange_Elect{Elect: &storagepb.ElectReplica{ReplicaId: replica, LogEnd: &storagepb.LogEnd{Epoch: 1, Sequence: 7}}},
		})
	}
	g.add(
		cmd(storagepb.CommandKind_COMMAND_KIND_RESTORE_TABLES, &storagepb.RestoreTables{Tables: []*storagepb.RestoreTable{
			{TableId: table, Action: storagepb.RestoreAction_RESTORE_ACTION_ADOPT, Regions: regions, Definition: definition},
			{TableId: table, Action: storagepb.RestoreAction_RESTORE_ACTION_ELECT, Regions: regions, MinInSyncReplicas: 2, MinInSyncIsExplicit: true},
		}}),
		cmd(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, &storagepb.ConfigureCluster{
			Change: &storagepb.ConfigureCluster_EligibleLeaderReplicas{EligibleLeaderReplicas: true},
		}),
		shrink(3, 9181, 9182),
		shrink(4, 9181),
		elect(9183), // refused: it left a set that met the minimum
		elect(9182),
	)
}
