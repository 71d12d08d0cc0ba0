package datanode

import (
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router/partition"
)

// InheritedEntry is the first log entry of a region that a split or a merge has made. It stands for
// all rows from the sources. It can't be sent or undone, so a follower without it needs a snapshot.
var InheritedEntry = Position{Epoch: 1, Seq: 1}

// Fill describes a replica that a split or a merge fills from other replicas of the same datanode.
type Fill struct {
	Target  metasrv.RegionID
	Sources []metasrv.RegionID
	// Keys selects the rows that belong to Target.
	Keys *partition.Keys
	// Final is true if all local sources are sealed. More calls may follow: a follower may still
	// get the last entries, and metasrv may end the seal.
	Final bool
}

// FillStore is a Store whose regions can be split and merged. The Manager creates a target as an
// empty learner, whose LogEnd must stay zero until FinishFill. Calls for one target don't overlap,
// but its sources go on with writes, rollbacks and snapshots.
type FillStore interface {
	// Fill brings the target at least up to the log ends that its sources had at the call. The
	// target gets the rows of f.Keys, and all write ids. The first call copies a snapshot, and
	// later calls should take only the new entries, because clients wait for the last call. If a
	// source has lost an entry that the target has, Fill must take that back, or start again.
	//
	// ctx lasts until the target is finished or dropped. Keep the sources' logs that long.
	Fill(ctx context.Context, f Fill) error
	// Filled returns, for each source in order, the entry up to which the target durably has
	// exactly its rows. It returns nil while a first copy is incomplete.
	Filled(ctx context.Context, target metasrv.RegionID) ([]Position, error)
	// FinishFill durably sets the target's LogEnd to InheritedEntry. The sources may be gone.
	FinishFill(ctx context.Context, target metasrv.RegionID) error
}

// FinalFillStore is a FillStore that can complete a target only while its sources are sealed. It
// gets a Fill with Final even if their logs have not grown, and metasrv switches only if the last
// call was such a call. The call may take long. Its error rolls the procedure back.
type FinalFillStore interface {
	FillStore
	// NeedsFinalFill only marks the type. It is never called.
	NeedsFinalFill()
}
