package member

import (
	"context"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Membership is the set of raft membership operations. They succeed only on the metasrv leader.
type Membership interface {
	AddMember(ctx context.Context, server raftfsm.Server, change raftfsm.MemberChangeOptions) (uint64, error)
	PromoteMember(ctx context.Context, id string, change raftfsm.MemberChangeOptions) (uint64, error)
	RemoveMember(ctx context.Context, id string, allowed raftfsm.RemoveMemberOptions, change raftfsm.MemberChangeOptions) (uint64, error)
	UpdateMember(ctx context.Context, server raftfsm.Server, change raftfsm.MemberChangeOptions) (uint64, error)
	TransferLeadership(ctx context.Context, id string) (string, error)
}

// TransferRequester is optionally implemented by a Node that can forward leadership transfer
// requests. Otherwise a follower redirects the client to the leader.
type TransferRequester interface {
	// RequestTransfer is like TransferLeadership, but a follower forwards the request to the
	// leader.
	RequestTransfer(ctx context.Context, id string) (string, error)
}

var (
	_ Node              = (*raftfsm.Node)(nil)
	_ TransferRequester = (*raftfsm.Node)(nil)
)

// Node is the subset of raftfsm.Node that the services use.
type Node interface {
	state.Proposer
	state.Barrier
	state.Viewer
	state.Feed
	Membership

	// ReadBarrier returns a linearizable view, which includes every command acknowledged before the
	// call. It also works on followers that can reach the metasrv leader.
	ReadBarrier(ctx context.Context) (state.View, error)
	// Age returns an upper bound for the staleness of the local state, or false if it is unknown. A
	// view taken after the call can only miss commands that were acknowledged within that duration.
	Age() (time.Duration, bool)
	// WaitRevision waits until the local state reaches revision, and returns a view of the state.
	WaitRevision(ctx context.Context, revision uint64) (state.View, error)
	// Glance runs the callback on the live state, while no command is being applied. It is for
	// short, frequent reads. The callback must return within microseconds and must not retain
	// anything from the view.
	Glance(use func(state.View))
	// Leader returns the current metasrv leader, or false if none is known. The record may lack
	// addresses.
	Leader() (*storagepb.MemberRecord, bool)
	// Leadership returns this member's term as metasrv leader. It returns false if this member is
	// not the metasrv leader, or is not ready yet.
	Leadership() (raftfsm.Leadership, bool)
	Members() []raftfsm.Member
	Status() raftfsm.Status
	// Hashes returns the hashes of this member's state.
	Hashes() raftfsm.Hashes
	// Shortage returns ErrDiskFull if full disks prevent a quorum of members from writing.
	Shortage() error
	// Snapshot returns the current state for a backup.
	Snapshot() snapshot.Snapshot
	// WhileMapped does nothing.
	//
	// Deprecated: the server doesn't call it.
	WhileMapped(use func())
	// Done is closed when the node has failed fatally and the process must exit. Err then returns
	// the cause.
	Done() <-chan struct{}
	Err() error
	// Close transfers leadership, checkpoints the state, and closes the node.
	Close(ctx context.Context) error
}
