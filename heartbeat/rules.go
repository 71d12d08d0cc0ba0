package heartbeat

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Rules decide which replicas belong on which node, and what a node must do after its report.
// Package router implements them. They are pure, and keep none of their arguments.
type Rules interface {
	// Placements calls f for each replica of each table in any state, in the order of the table
	// ids.
	Placements(v state.View, f func(Placement)) error
	// PlacementsOf calls f for each replica of one table.
	PlacementsOf(v state.View, table metasrv.TableID, f func(Placement)) error
	// Concerns calls f for each table that must be compared again after the changes of one
	// revision. nodes are the nodes that have or had replicas of the table. f must not keep nodes.
	//
	// current returns a state at or after the changes. It is called only if a state is needed,
	// because a view costs copy-on-write pages.
	Concerns(current func() state.View, changes []state.Change, f func(table metasrv.TableID, nodes []metasrv.NodeID)) error
	// Agree compares a node's report of one table with the state. The state must be at least as new
	// as the report. So the caller must read it after a barrier that began after the report
	// arrived.
	Agree(v state.View, by Reporter, table metasrv.TableID, report []RegionReport) (Agreement, error)
}

// Reporter is the node whose report is compared.
type Reporter struct {
	Node metasrv.NodeID
	// StorageGeneration is the number of the node's storage. Replicas on any other storage are
	// lost.
	StorageGeneration uint64
	// KeepsLeases is true if the node serves regions under leases. Any other node gets only
	// instructions to drop replicas.
	KeepsLeases bool
}

// Standing says whether a reported replica may have a lease.
type Standing uint8

const (
	// Idle replicas need no lease, because they report that they don't lead.
	Idle Standing = iota
	// Leading replicas report that they lead, and the state agrees. They know the current
	// configuration of their region.
	Leading
	// Outdated replicas also lead by their report and by the state. But they know an older
	// configuration of their region.
	Outdated
	// Refused replicas report that they lead, but must not lead.
	Refused
)

// Agreement is the result of comparing a node's report of one table with the state. If the two
// agree, Instructions and Gone are empty.
type Agreement struct {
	// Standings has the standing of each reported replica, in the order of the report.
	Standings []Standing
	// Instructions tell the node how to reach the configuration in the state.
	Instructions []*metasrvpb.Instruction
	// Gone has the replicas of an aborted or dropped table that the node no longer has. They are
	// for a ConfirmDropped command.
	Gone []*storagepb.DroppedReplica
	// Absent has replicas that lead or are in sync in the state. Their node doesn't have them, or
	// they don't lead as instructed.
	Absent []Absence
	// Demoting has the regions that the node leads and is handing over.
	Demoting []metasrv.RegionID
	// Waits is true if an instruction must wait for a change of the state that Concerns doesn't
	// report. Then the table is compared again with each heartbeat.
	Waits bool
	// Kept is true if the node has replicas that the state may lack only because of a restore.
	Kept bool
}

// Absence is a replica that its node doesn't have, or that doesn't lead as instructed.
type Absence struct {
	Region  metasrv.RegionID
	Replica metasrv.ReplicaID
	// Lost is true if the node has another storage than the replica is on. Otherwise the node may
	// not have opened the replica yet.
	Lost bool
	// SetBack is true if the node has an earlier copy of the replica. The copy lacks writes that an
	// earlier process of the node had.
	SetBack bool
	// Unled is the leader epoch in which the node should lead the region with the replica, but
	// doesn't. It is 0 if the node lacks the replica.
	Unled uint64
}
