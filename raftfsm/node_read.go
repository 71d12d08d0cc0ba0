package raftfsm

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// View returns the state of this member, however old it is.
func (n *Node) View() state.View { return n.fsm.Applied.Load().View }

// Glance calls use with the current state, between two entries. It is for frequent reads: after
// View the machine copies each page before it changes the page, and after Glance it doesn't.
// Entries wait for use, so use must end within microseconds. It must not keep any part of the
// state.
func (n *Node) Glance(use func(state.View)) { n.fsm.Applied.Peek(use) }

// WaitRevision waits until the state of this member has reached a revision, and returns the state.
func (n *Node) WaitRevision(ctx context.Context, revision uint64) (state.View, error) {
	a, err := n.fsm.Applied.Wait(ctx, func(p *machine.Position) bool { return p.Revision >= revision })
	if err != nil {
		return nil, err
	}
	return a.View, nil
}

// Read returns the changes of whole revisions, see state.Feed.
func (n *Node) Read(ctx context.Context, from uint64) ([]state.Revision, error) {
	return n.fsm.Feed.Read(ctx, from)
}

// Remembered returns the oldest revision in the feed, and the memory that the feed uses in bytes.
func (n *Node) Remembered() (oldest uint64, bytes int) { return n.fsm.Feed.Remembered() }

// Snapshot returns the current state of this member, for a backup.
func (n *Node) Snapshot() snapshot.Snapshot { return checkpoint.SnapshotOf(n.fsm.Applied.Load()) }

// Barrier returns a state that contains every command acknowledged before the call. It serves the
// decisions of the metasrv leader. Other members return ErrNotLeader. Reads use ReadBarrier.
//
// Barrier reads the commit index and confirms that there was no newer leader at the time of the
// call. Then it waits until the state has reached the index. This wait always ends. Only raft's
// no-op entries never reach the state, and they stand at the beginning of a term. LeaderEstablished
// comes after them, and it is applied before Barrier reads the commit index.
func (n *Node) Barrier(ctx context.Context) (state.View, error) {
	if err := n.readIndex.confirmAsLeader(ctx); err != nil {
		return nil, err
	}
	return n.View(), nil
}

// ReadBarrier returns a state that contains every command acknowledged before the call, on any
// member. A follower asks the metasrv leader for the read index, and waits until its own state has
// reached it. It asks after the call has begun, so a pause of either member can't make the response
// too old.
//
// ReadBarrier returns ErrNotReady if the metasrv leader could not be asked, or could not confirm
// that it still leads. It returns ErrNotLeader if this member knows no metasrv leader, or has just
// lost the leadership itself.
func (n *Node) ReadBarrier(ctx context.Context) (state.View, error) {
	if err := n.readIndex.confirm(ctx); err != nil {
		return nil, err
	}
	return n.View(), nil
}

// Age returns an upper bound for the staleness of any state that View returns after the call. The
// state contains every command that was acknowledged longer ago than that. Age returns false if
// this member has reached no metasrv leader since it started.
func (n *Node) Age() (time.Duration, bool) { return n.readIndex.staleness() }
