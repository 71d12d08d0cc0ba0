package raftfsm

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// View returns this member's current state, which may be arbitrarily stale.
func (n *Node) View() state.View { return n.fsm.Applied.Load().View }

// Glance calls fn with the current state. It suits frequent small reads, because it avoids the
// copy-on-write cost of View. fn blocks the apply loop, so it must return within microseconds. It
// must not retain any part of the state.
func (n *Node) Glance(fn func(state.View)) { n.fsm.Applied.Peek(fn) }

// WaitRevision waits until this member has applied the given revision, and returns the state.
func (n *Node) WaitRevision(ctx context.Context, revision uint64) (state.View, error) {
	a, err := n.fsm.Applied.Wait(ctx, func(p *machine.Position) bool { return p.Revision >= revision })
	if err != nil {
		return nil, err
	}
	return a.View, nil
}

// Read implements state.Feed. It returns changes, grouped by revision, starting at the given
// revision.
func (n *Node) Read(ctx context.Context, from uint64) ([]state.Revision, error) {
	return n.fsm.Feed.Read(ctx, from)
}

// Remembered returns the oldest revision in the change feed, and the feed's memory use in bytes.
func (n *Node) Remembered() (oldest uint64, bytes int) { return n.fsm.Feed.Remembered() }

// Snapshot returns the current state of this member, for a backup.
func (n *Node) Snapshot() snapshot.Snapshot { return checkpoint.SnapshotOf(n.fsm.Applied.Load()) }

// Barrier returns a state that contains every command acknowledged before the call. It is for
// decisions of the metasrv leader, and returns ErrNotLeader on other members. Reads use
// ReadBarrier.
//
// Barrier reads the commit index, confirms the leadership with a quorum, and waits until that index
// is applied. The index never refers to a raft no-op, which would not be applied. A no-op only
// begins a term, and Barrier first waits for the LeaderEstablished entry that follows it.
func (n *Node) Barrier(ctx context.Context) (state.View, error) {
	if err := n.readIndex.leaderBarrier(ctx); err != nil {
		return nil, err
	}
	return n.View(), nil
}

// ReadBarrier returns a state that contains every command acknowledged before the call. It works on
// any member. A follower fetches the read index from the metasrv leader and waits until it has
// applied that index. The request is sent after the call begins, so a process pause can't cause a
// stale read.
//
// ReadBarrier returns ErrNotReady if the leader is unreachable or can't confirm its leadership. It
// returns ErrNotLeader if no leader is known, or if this member has just lost the leadership.
func (n *Node) ReadBarrier(ctx context.Context) (state.View, error) {
	if err := n.readIndex.barrier(ctx); err != nil {
		return nil, err
	}
	return n.View(), nil
}

// Age returns an upper bound for the staleness of this member's state. Commands that were
// acknowledged longer ago than this bound are visible in View. Age returns false if this member has
// not reached a metasrv leader since it started.
func (n *Node) Age() (time.Duration, bool) { return n.readIndex.staleness() }
