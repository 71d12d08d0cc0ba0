package raftfsm

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// goldenRepartitions has a split, a merge and a truncation, which version 4 added.
func goldenRepartitions(g *goldenLog) {
	const node, table, region = 88, 1 << 22, 1 << 54
	regions := []*storagepb.RegionRecord{{RegionId: region, LeaderReplicaId: 990, Replicas: []*storagepb.ReplicaRecord{{ReplicaId: 990, NodeId: node, InSync: true}}}}
	abilities := []metasrvpb.Ability{metasrvpb.Ability_ABILITY_REPARTITION, metasrvpb.Ability_ABILITY_TRUNCATE}
	columns := goldenSchema("host")
	columns.PrimaryKey = []string{"host"}
	g.add(
		cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: node, Addr: "10.0.0.88:4001"}, Info: &metasrvpb.NodeInfo{KeepsLeases: true, StorageUuid: "s88", Abilities: abilities},
		}),
		cmd(storagepb.CommandKind_COMMAND_KIND_RESTORE_TABLES, &storagepb.RestoreTables{Tables: []*storagepb.RestoreTable{
			{TableId: table, Action: storagepb.RestoreAction_RESTORE_ACTION_ADOPT, Regions: regions, Definition: &metasrvpb.Table{Id: table, TableName: goldenName("split"), Schema: columns}},
			{TableId: table, Action: storagepb.RestoreAction_RESTORE_ACTION_ELECT, Regions: regions},
		}}),
	)
	id := uint64(8)
	// Before each procedure, its sources have the given epoch, and conf_version 2.
	run := func(kind metasrvpb.ProcedureKind, rep *storagepb.Repartition, epoch uint64) {
		step := func(version uint64, to metasrvpb.ProcedureStep, action storagepb.RepartitionAction, seenConf uint64) *storagepb.Command {
			change := &storagepb.RepartitionChange{Action: action}
			for _, source := range rep.SourceRegionIds {
				change.Sources = append(change.Sources, &storagepb.SealedRegion{RegionId: source, LeaderEpoch: epoch, ConfVersion: seenConf, LogEpoch: 1, LogSequence: 7})
			}
			return cmd(storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE, &storagepb.StepProcedure{
				Id: id, Version: version, State: metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING, Step: to, Repartition: change,
			})
		}
		const retire, switchRegions = metasrvpb.ProcedureStep_PROCEDURE_STEP_RETIRE, storagepb.RepartitionAction_REPARTITION_ACTION_SWITCH
		rep.TableId = table
		g.add(
			cmd(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, &storagepb.CreateProcedure{
				Spec: &storagepb.ProcedureSpec{Kind: kind, Repartition: rep}, Step: metasrvpb.ProcedureStep_PROCEDURE_STEP_PREPARE,
			}),
			step(1, metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY, storagepb.RepartitionAction_REPARTITION_ACTION_PREPARE, 0),
			step(2, retire, switchRegions, 3), // refused: no seal
			step(2, metasrvpb.ProcedureStep_PROCEDURE_STEP_SEAL, storagepb.RepartitionAction_REPARTITION_ACTION_SEAL, 0),
			step(3, retire, switchRegions, 4),
			cmd(storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE, &storagepb.StepProcedure{Id: id, Version: 4, State: metasrvpb.ProcedureState_PROCEDURE_STATE_DONE, Step: retire}),
		)
		id++
	}
	run(metasrvpb.ProcedureKind_PROCEDURE_KIND_SPLIT_REGION, &storagepb.Repartition{
		Kind: storagepb.RepartitionKind_REPARTITION_KIND_SPLIT, SourceRegionIds: []uint64{region},
		Columns: []string{"host"}, At: &metasrvpb.RangeBound{Values: []*metasrvpb.Value{partition.String("m").Proto()}},
	}, 1)
	run(metasrvpb.ProcedureKind_PROCEDURE_KIND_MERGE_REGIONS, &storagepb.Repartition{
		Kind: storagepb.RepartitionKind_REPARTITION_KIND_MERGE, SourceRegionIds: []uint64{region + 1, region + 2},
	}, 2)
	run(metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE, &storagepb.Repartition{
		Kind: storagepb.RepartitionKind_REPARTITION_KIND_TRUNCATE, SourceRegionIds: []uint64{region + 3},
	}, 3)
}
