package member

import (
	"context"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Membership changes the members of the cluster. Only the metasrv leader can do it.
type Membership interface {
	AddMember(ctx context.Context, server raftfsm.Server, change raftfsm.Change) (uint64, error)
	PromoteMember(ctx context.Context, id string, change raftfsm.Change) (uint64, error)
	RemoveMember(ctx context.Context, id string, allowed raftfsm.Removal, change raftfsm.Change) (uint64, error)
	UpdateMember(ctx context.Context, server raftfsm.Server, change raftfsm.Change) (uint64, error)
	TransferLeadership(ctx context.Context, id string) (string, error)
}

// TransferRequester is an optional interface of a Node. Without it, a follower redirects a request
// to hand the leadership over.
type TransferRequester interface {
	// RequestTransfer is like TransferLeadership, but a follower passes the request on.
	RequestTransfer(ctx context.Context, id string) (string, error)
}

var (
	_ Node              = (*raftfsm.Node)(nil)
	_ TransferRequester = (*raftfsm.Node)(nil)
)

// Node is the replicated part of a member. It has the methods of raftfsm.Node that the services
// need.
type Node interface {
	state.Proposer
	state.Barrier
	state.Viewer
	state.Feed
	Membership

	// ReadBarrier returns a view with every command that any member acknowledged before the call.
	// It works on each member that reaches the metasrv leader.
	ReadBarrier(ctx context.Context) (state.View, error)
	// Age returns an upper bound for the staleness of a view that is taken after the call. The view
	// has every command that was acknowledged more than that age before the call. It returns false
	// if the age is not known.
	Age() (time.Duration, bool)
	// WaitRevision waits until the state of this member has a revision, and returns a view of it.
	WaitRevision(ctx context.Context, revision uint64) (state.View, error)
	// Glance calls use with the current state, between two commands. It is for short reads that are
	// repeated often. use must return within microseconds, and must not keep anything from the
	// view.
	Glance(use func(state.View))
	// Leader returns the metasrv leader that this member knows. The record may lack addresses.
	Leader() (*storagepb.MemberRecord, bool)
	// Leadership returns this member's term as metasrv leader. It returns false if this member is
	// not the metasrv leader, or is not ready yet.
	Leadership() (raftfsm.Leadership, bool)
	Members() []raftfsm.Member
	Status() raftfsm.Status
	// Hashes returns the hashes of this member's state.
	Hashes() raftfsm.Hashes
	// Shortage returns ErrDiskFull if so many disks are full that no majority can write.
	Shortage() error
	// Snapshot returns the current state for a backup.
	Snapshot() snapshot.Snapshot
	// WhileMapped does nothing.
	//
	// Deprecated: the server doesn't call it.
	WhileMapped(use func())
	// Done is closed when the node has failed and the process must end. Err then returns the
	// reason.
	Done() <-chan struct{}
	Err() error
	// Close hands the leadership over, writes the state to disk, and closes the node.
	Close(ctx context.Context) error
}
