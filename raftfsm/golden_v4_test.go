package raftfsm

import (
	"github.com/metasrv/metasrv/auth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// goldenRestore has the command that rebuilds tables after a restore, which version 4 added. Table
// 2000 is adopted, set aside, adopted again, and gets a leader. Table 2001 wants the same name.
func goldenRestore(g *goldenLog) {
	restore := func(tables ...*storagepb.RestoreTable) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_RESTORE_TABLES, &storagepb.RestoreTables{Tables: tables, MaxTableId: 2002})
	}
	do := func(table uint64, action storagepb.RestoreAction, leader uint64) *storagepb.RestoreTable {
		return &storagepb.RestoreTable{TableId: table, Action: action, Regions: []*storagepb.RegionRecord{{
			RegionId: table << 32, LeaderEpoch: 5, ConfVersion: 9, LeaderReplicaId: leader,
			Replicas: []*storagepb.ReplicaRecord{{ReplicaId: table, NodeId: 1, InSync: true}, {ReplicaId: table + 10, NodeId: 2}},
		}}}
	}
	const adopt, elect = storagepb.RestoreAction_RESTORE_ACTION_ADOPT, storagepb.RestoreAction_RESTORE_ACTION_ELECT
	define := func(table uint64) *storagepb.RestoreTable {
		t := do(table, adopt, 0)
		t.Replicas, t.Definition = 2, &metasrvpb.Table{
			Id: table, TableName: &metasrvpb.TableName{CatalogName: "lost", SchemaName: "s", TableName: "t"}, Schema: goldenSchema("host"), SchemaVersion: 1,
		}
		return t
	}
	g.add(restore(define(2000), define(2000)), restore(do(2000, storagepb.RestoreAction_RESTORE_ACTION_SET_ASIDE, 0)))
	g.add(restore(do(2000, adopt, 0), define(2001), do(2002, storagepb.RestoreAction_RESTORE_ACTION_DISCARD, 0), define(2002)))
	g.add(
		changes(&storagepb.RegionChange{ // refused: the region waits
			RegionId: 2001 << 32, LeaderEpoch: 6, ConfVersion: 1,
			Change: &storagepb.RegionChange_RemoveReplica{RemoveReplica: &storagepb.RemoveReplica{ReplicaId: 2011}},
		}),
		restore(do(2000, elect, 2010)), // refused: the leader is not in sync
		restore(do(2000, elect, 2000), do(2000, elect, 2000)),
	)
	replace := do(2001, storagepb.RestoreAction_RESTORE_ACTION_REPLACE_REGIONS, 0)
	g.add(restore(replace)) // refused: the region has no keys
	replace.NextRegionNumber, replace.Regions[0].RegionId = 2, 2001<<32+1
	replace.Regions[0].Lineage = &metasrvpb.Lineage{Keys: &metasrvpb.RegionKeys{}, Truncated: true, Generation: 7}
	g.add(restore(replace))
}

// goldenCompleteStorages has the field of registrations that version 4 added. Node 32 is a follower
// in its group. It leaves its storage while no writer has a lease, and comes back with it.
func goldenCompleteStorages(g *goldenLog) {
	node := func(id uint64, storage string, unleased uint64) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: id, Addr: "10.0.0.4:4001"}, UnleasedGroupVersion: unleased,
			Info: &metasrvpb.NodeInfo{StorageUuid: storage, KeepsLeases: true, Group: "complete"},
		})
	}
	change := func(version uint64, c *storagepb.ChangeGroup) *storagepb.Command {
		c.Name, c.Version = "complete", version
		return cmd(storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP, c)
	}
	elect := func(version, node uint64) *storagepb.Command {
		return change(version, &storagepb.ChangeGroup{Change: &storagepb.ChangeGroup_Elect{Elect: &storagepb.ElectWriter{NodeId: node}}})
	}
	const incarnation = 27 // of node 31
	g.add(node(31, "a", 0), node(32, "b", 0), elect(2, 31))
	g.add(change(3, &storagepb.ChangeGroup{Change: &storagepb.ChangeGroup_SetInSync{
		SetInSync: &storagepb.SetGroupInSync{NodeIds: []uint64{31, 32}, Incarnation: incarnation},
	}}))
	g.add(node(32, "empty", 4), elect(5, 32)) // refused: not in sync
	g.add(node(32, "b", 0), elect(6, 32))
}

// goldenAddresses has the commands that announce a datanode's new address, which version 4 added.
func goldenAddresses(g *goldenLog) {
	node := func(id uint64, addr string) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: id, Addr: addr}, Info: &metasrvpb.NodeInfo{StorageUuid: "s", KeepsLeases: true},
		})
	}
	confirmed := func(id uint64, addr string, incarnation uint64) *storagepb.ConfirmedAddress {
		return &storagepb.ConfirmedAddress{Peer: &metasrvpb.Peer{Id: id, Addr: addr}, Incarnation: incarnation}
	}
	announce := &storagepb.RegionChange{
		RegionId: 1027 << 32, LeaderEpoch: 3, ConfVersion: 8, Change: &storagepb.RegionChange_AnnounceAddresses{AnnounceAddresses: &storagepb.AnnounceAddresses{}},
	}
	const incarnation = 33 // of the second registration of node 41
	g.add(node(41, "old:4001"), node(42, "old:4002"), node(41, "new:4001"), node(42, "new:4002"))
	g.add(changes(announce, announce)) // the second is stale
	g.add(cmd(storagepb.CommandKind_COMMAND_KIND_CONFIRM_ADDRESSES, &storagepb.ConfirmAddresses{Addresses: []*storagepb.ConfirmedAddress{
		confirmed(41, "new:4001", incarnation), confirmed(42, "old:4002", incarnation-1), confirmed(99, "none:4001", 1), // only the first counts
	}}))
}

// goldenMemberPlan has the command for planned changes of members, which version 4 added.
func goldenMemberPlan(g *goldenLog) {
	plan := func(p *storagepb.MemberPlan) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_PLAN_MEMBERS, p)
	}
	g.add(plan(&storagepb.MemberPlan{Promote: []string{"d"}}), plan(&storagepb.MemberPlan{}))
	g.add(plan(&storagepb.MemberPlan{Lost: []string{"b"}, Recovered: true}), planned(1, plan(&storagepb.MemberPlan{}))) // the second is refused: an earlier term
}

// goldenSchedulerControls has the settings and the details of advice that version 4 added. Decision
// 4 is rejected before the platform has accepted it.
func goldenSchedulerControls(g *goldenLog) {
	const capacity = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
	configure := func(c *storagepb.ConfigureScheduler) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, c)
	}
	pause := func(ms uint64) *storagepb.Command {
		return configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Pause{
			Pause: &metasrvpb.SchedulerPause{SinceMs: 5, DurationMs: ms, Reason: "why"},
		}})
	}
	resume := func(wanted bool) *storagepb.Command {
		return configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Resume{Resume: wanted}})
	}
	exclude := func(table string) *storagepb.Command {
		return configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_ExcludeTable{ExcludeTable: goldenName(table)}})
	}
	include := configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_IncludeTable{IncludeTable: goldenName("cpu")}})
	datanodes := func(fewest, maxEntries uint32) *storagepb.Command {
		return configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Limits{
			Limits: &metasrvpb.SchedulerLimits{MinDatanodes: &fewest, MaxDatanodes: &maxEntries},
		}})
	}
	g.add(pause(0), resume(false), resume(true), pause(1<<40), pause(9000))  // the second and the fourth are refused
	g.add(exclude("none"), exclude("cpu"), include, include, exclude("cpu")) // the first and the fourth are refused
	g.add(datanodes(9, 4), datanodes(4, 9))                                  // the first is refused
	g.add(configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Policy{Policy: &metasrvpb.PolicySetting{
		Policy: capacity, Mode: metasrvpb.PolicyMode_POLICY_MODE_ADVISE, Reason: "why", SetBack: true,
	}}}))
	advice := func(id, version uint64, state metasrvpb.DecisionState) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{{
			DecisionId: id, Version: version, State: state, Policy: capacity, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE,
			AwaitsAcceptance: id != 0, RetryAtMs: 7, Datanodes: 3, Cause: metasrvpb.AdviceCause_ADVICE_CAUSE_DISKS,
		}}})
	}
	g.add(advice(0, 0, metasrvpb.DecisionState_DECISION_STATE_ADMITTED), advice(4, 1, metasrvpb.DecisionState_DECISION_STATE_RUNNING))
	g.add(cmd(storagepb.CommandKind_COMMAND_KIND_REVIEW_DECISION, &storagepb.ReviewDecision{DecisionId: 4, Reviewer: "ann", WallTimeMs: 8}))
}

// goldenIdentities has the owners of holders, the replaced and the restored tokens, and the
// required authentication, which version 4 added.
func goldenIdentities(g *goldenLog) {
	token := func(name, replaces string, role metasrvpb.Role) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_CREATE_TOKEN, &storagepb.CreateToken{
			Hash: auth.Hash(name), Replaces: replaces, Token: &metasrvpb.Token{Name: name, Role: role},
		})
	}
	require := func(required bool) *storagepb.Command {
		return cmd(storagepb.CommandKind_COMMAND_KIND_REQUIRE_AUTH, &storagepb.RequireAuth{Required: required})
	}
	g.add(token("fe-1", "", auth.Frontend), token("fe-2", "fe-1", auth.Frontend), token("fe-3", "fe-2", auth.Frontend))
	g.add(token("fe-4", "none", auth.Frontend), token("fe-4", "fe-3", auth.Admin)) // both are refused
	g.add(cmd(storagepb.CommandKind_COMMAND_KIND_CONFIRM_TOKENS, &storagepb.ConfirmTokens{}), require(true), require(true), require(false))
	owner := &storagepb.Owner{Name: "fe-1", Role: auth.Frontend, Token: true}
	g.add(cmd(storagepb.CommandKind_COMMAND_KIND_OPEN_HOLDER, &storagepb.OpenHolder{TtlMs: 9000, Owner: owner}),
		cmd(storagepb.CommandKind_COMMAND_KIND_CLAIM, &storagepb.Claim{Kind: storagepb.ClaimKind_CLAIM_KIND_LOCK, Name: []byte("owned"), TtlMs: 9000, Owner: owner}))
	g.add(cmd(storagepb.CommandKind_COMMAND_KIND_KEEP_HOLDER, &storagepb.KeepHolder{Holder: 5}), cmd(storagepb.CommandKind_COMMAND_KIND_CLOSE_HOLDER, &storagepb.CloseHolder{Holder: 5}))
}

// goldenExtendedLease has the extended lease, which version 4 added.
func goldenExtendedLease(g *goldenLog) {
	for _, ms := range []uint64{10_000, 0} {
		g.add(cmd(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, &storagepb.ConfigureCluster{
			Change: &storagepb.ConfigureCluster_ExtendedLeaseMs{ExtendedLeaseMs: ms},
		}))
	}
}

// goldenBatchedDrops has the confirmation of drops by several nodes, which version 4 added. Of the
// aborted table 1026, only replica 12 remains.
func goldenBatchedDrops(g *goldenLog) {
	drops := func(node, incarnation, region, replica uint64) *storagepb.NodeDrops {
		return &storagepb.NodeDrops{NodeId: node, Incarnation: incarnation, Replicas: []*storagepb.DroppedReplica{{RegionId: 1026<<32 | region, ReplicaId: replica}}}
	}
	g.add(cmd(storagepb.CommandKind_COMMAND_KIND_CONFIRM_DROPPED, &storagepb.ConfirmDropped{Nodes: []*storagepb.NodeDrops{
		drops(2, 1, 1, 12), drops(99, 1, 1, 12), drops(1, 1, 1, 12), // ignored: stale, unknown, and another node
		drops(2, 2, 0, 10), drops(1, 1, 1, 11),
	}}))
}
