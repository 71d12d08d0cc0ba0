package raftfsm

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A metasrv leader with a full disk refuses writes, so it hands the leadership over to a member
// that can accept them. That requires a majority that has space without this member, because this
// member may be unable to store its vote for the next leader. Without such a majority it stays the
// leader and answers reads, because an election would change nothing.

// yieldAfter is the number of checks in a row that must find the disk full. By then the other
// members know whether their disks are full, too.
const yieldAfter = 3

// yieldTimeout limits one attempt to hand over.
const yieldTimeout = 10 * time.Second

// yieldWithoutSpace hands the leadership over while the disk is full, until ctx ends.
func (n *Node) yieldWithoutSpace(ctx context.Context) {
	ticker := time.NewTicker(disk.LookInterval)
	defer ticker.Stop()
	for full := 0; ; {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if _, leads := n.Leadership(); !leads || n.disk.Level() == disk.Enough {
			full = 0
		} else if full++; full >= yieldAfter {
			n.yieldOnce(ctx)
		}
	}
}

func (n *Node) yieldOnce(ctx context.Context) {
	if !n.majorityHasSpace(ctx) {
		return
	}
	if n.disk.Look(time.Now()); n.disk.Level() == disk.Enough {
		return // all members got space at the same time
	}
	n.log.Warn("the disk is full, so this member hands the metasrv leadership over to a member with free space", "data_dir", n.cfg.DataDir)
	bounded, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	if _, err := n.TransferLeadership(bounded, ""); err != nil && ctx.Err() == nil {
		n.log.Warn("the metasrv leadership was not handed over", "error", err)
	}
}

// majorityHasSpace reports whether the other voters that have space form a majority of all voters.
func (n *Node) majorityHasSpace(ctx context.Context) bool {
	voters := n.voters()
	able := 0
	for _, answer := range n.askMembers(ctx, voters, false) {
		if answer.GetHasSpace() {
			able++
		}
	}
	return able > len(voters)/2
}

// stepDownWithoutSpace ends the leadership of this member whenever its disk has refused an entry
// that the others may have written. It runs until ctx ends. This member executes nothing until its
// disk has space again.
func (n *Node) stepDownWithoutSpace(ctx context.Context) {
	for {
		select {
		case <-n.store.Refusals():
		case <-ctx.Done():
			return
		}
		select {
		case n.abandon <- struct{}{}:
		default:
		}
		n.stepDown(ctx)
		n.compactWhileRefused(ctx)
	}
}

// stepDown proposes another entry. Raft steps down when it can't write that entry.
func (n *Node) stepDown(ctx context.Context) {
	for n.raft.State() == raft.Leader && ctx.Err() == nil {
		// The entry has no commands, so it does no harm if the disk has space again.
		next := &storagepb.Entry{Version: n.fsm.Applied.Position().Version, Term: n.raft.CurrentTerm()}
		err := n.awaitFuture(ctx, n.raft.Apply(state.Encode(next), enqueueTimeout))
		n.transfers.note(err, time.Now())
		if err == nil {
			return
		}
		sleep(ctx, transferPause) // raft refuses entries while the leadership is handed over
	}
}

// compactWhileRefused drops log entries that the image contains, until the refused entry is
// written. That may free the space for the entry. Raft's own compaction doesn't help, because it
// waits for the execution of that entry.
func (n *Node) compactWhileRefused(ctx context.Context) {
	for n.store.IsWriting() && ctx.Err() == nil && n.Err() == nil {
		_ = n.fsm.Checkpoints.FlushTo(n.fsm.Applied.Index())
		flushed, _ := n.store.Kept()
		first, err := n.store.FirstIndex()
		last, err2 := n.store.LastIndex()
		last = min(flushed, last-min(last, n.raft.ReloadableConfig().TrailingLogs))
		if err == nil && err2 == nil && 0 < first && first <= last {
			_ = n.store.DeleteRange(first, last)
		}
		sleep(ctx, 3*disk.LookInterval) // a refused write here delays the entry, too: leave it time for its next attempt
	}
}
