package reconcile

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Rules defines which replicas belong on which node, and which instructions follow from a node's
// report. Package router implements it. Its methods are pure, and don't retain their arguments.
type Rules interface {
	// Placements calls f for every replica of every table, including tables being created or
	// dropped, in table id order.
	Placements(v state.View, f func(Placement)) error
	// PlacementsOf calls f for each replica of one table.
	PlacementsOf(v state.View, table metasrv.TableID, f func(Placement)) error
	// Concerns calls f for each table affected by one revision's changes, with the nodes that have
	// or had its replicas. f must not retain nodes.
	//
	// current returns a view that includes the changes. It is called only if needed, because views
	// are copy-on-write and slow down later writes.
	Concerns(current func() state.View, changes []state.Change, f func(table metasrv.TableID, nodes []metasrv.NodeID)) error
	// Agree compares a node's reported replicas of table with v. v must be at least as new as the
	// report, so it must come from a read barrier that began after the report arrived.
	Agree(v state.View, reporter Reporter, table metasrv.TableID, report []reports.RegionReport) (ComparisonResult, error)
}

// Reporter describes the node that sent the report passed to Rules.Agree.
type Reporter struct {
	Node metasrv.NodeID
	// StorageGeneration identifies the node's current data folder. Replicas created in any other
	// folder count as lost.
	StorageGeneration uint64
	// KeepsLeases is true if the node serves regions under leases. Any other node gets only
	// instructions to drop replicas.
	KeepsLeases bool
	// SharedStore is the store with the node's regions, or 0.
	SharedStore metasrv.StoreID
}

// IsOpening reports whether r is a shared region that the node has not opened in its epoch yet.
func (n Reporter) IsOpening(r *reports.RegionReport) bool {
	return n.SharedStore != 0 && r.LogEpoch != r.LeaderEpoch
}

// LeaseEligibility classifies a reported replica by its eligibility for a lease.
type LeaseEligibility uint8

const (
	// Idle means that the replica doesn't claim leadership, and so needs no lease.
	Idle LeaseEligibility = iota
	// Leading means that the replica is the elected leader, and has the region's current
	// configuration.
	Leading
	// Outdated means that the replica is the elected leader, but has an older configuration of the
	// region.
	Outdated
	// Refused means that the replica claims leadership, but is not entitled to it.
	Refused
)

// ComparisonResult is the result of comparing a node's report of one table with the state. If the
// two agree, Instructions and Gone are empty.
type ComparisonResult struct {
	// Standings holds the lease eligibility of each reported replica, in report order.
	Standings []LeaseEligibility
	// Instructions bring the node's replicas in line with the replicated state.
	Instructions []*metasrvpb.Instruction
	// Gone lists the replicas of an aborted or dropped table that the node has deleted. The caller
	// confirms them with a ConfirmDropped command.
	Gone []*storagepb.DroppedReplica
	// Absent lists the leaders and in-sync replicas that the node is missing, and the elected
	// leaders that haven't started leading.
	Absent []Absence
	// Demoting has the regions that the node leads and is handing over.
	Demoting []metasrv.RegionID
	// Waits is true if the table must be compared again on every heartbeat. It is set when the
	// result depends on an event that doesn't mark the table dirty.
	Waits bool
	// Kept is true if the node reports replicas that the state doesn't list after a restore. They
	// are not dropped, because they may have been created after the backup.
	Kept bool
	// SchemaBehind is the first region whose replica lacks the table's schema, or 0. SchemaAhead is
	// true if a replica has a newer schema than the state, which happens after a restore.
	SchemaBehind metasrv.RegionID
	SchemaAhead  bool
}

// Absence describes a replica that is missing from its node, or that was elected leader but isn't
// leading.
type Absence struct {
	Region  metasrv.RegionID
	Replica metasrv.ReplicaID
	// Lost is true if the replica was created in a different data folder than the node currently
	// uses. If false, the node may just not have opened it yet.
	Lost bool
	// SetBack is true if the replica was rolled back: it lacks writes that it had before the node
	// restarted.
	SetBack bool
	// Opening is true if the node owns a shared region, and is still opening it.
	Opening bool
	// Unled is non-zero if the replica exists and was elected, but is not leading yet. It holds the
	// leader epoch of that election.
	Unled uint64
}
