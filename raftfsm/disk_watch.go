package raftfsm

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A metasrv leader with a full disk refuses writes, so it hands the leadership over to a member
// that can accept them. That requires a majority that has space without this member, because this
// member may be unable to store its vote for the next leader. Without such a majority it stays the
// leader and serves reads, because an election would change nothing.

// fullChecksBeforeTransfer is the number of checks in a row that must find the disk full. By then
// the other members know whether their disks are full, too.
const fullChecksBeforeTransfer = 3

// autoTransferTimeout limits one attempt to hand over.
const autoTransferTimeout = 10 * time.Second

// diskWatch stops this member's leadership when its disk is full.
type diskWatch struct {
	dataDir            string
	log                *slog.Logger
	applied            *fsm.Applied
	checkpoints        *fsm.Checkpointer
	store              *logstore.Store
	disk               *disk.Space
	transferGuard      *transferGuard
	transferLeadership transferFunc
	life               *lifecycle
	group              *raftGroup
	peers              *peerClient
	leader             *leaderState

	// abandon ends the wait for the entry that is in progress.
	abandon chan struct{}
}

// transferWhenFull hands the leadership over while the disk is full, until ctx ends.
func (dw *diskWatch) transferWhenFull(ctx context.Context) {
	ticker := time.NewTicker(disk.MeasureInterval)
	defer ticker.Stop()
	for full := 0; ; {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if _, leads := dw.leader.current(); !leads || dw.disk.Level() == disk.Enough {
			full = 0
		} else if full++; full >= fullChecksBeforeTransfer {
			dw.transferOnce(ctx)
		}
	}
}

func (dw *diskWatch) transferOnce(ctx context.Context) {
	if !dw.majorityHasSpace(ctx) {
		return
	}
	if dw.disk.Measure(time.Now()); dw.disk.Level() == disk.Enough {
		return // all members got space at the same time
	}
	dw.log.Warn("the disk is full, so this member hands the metasrv leadership over to a member with free space", "data_dir", dw.dataDir)
	bounded, cancel := context.WithTimeout(ctx, autoTransferTimeout)
	defer cancel()
	if _, err := dw.transferLeadership(bounded, ""); err != nil && ctx.Err() == nil {
		dw.log.Warn("the metasrv leadership was not handed over", "error", err)
	}
}

// majorityHasSpace reports whether the other voters that have space form a majority of all voters.
func (dw *diskWatch) majorityHasSpace(ctx context.Context) bool {
	voters := dw.group.voters()
	able := 0
	for _, resp := range dw.peers.askMembers(ctx, voters, false) {
		if resp.GetHasSpace() {
			able++
		}
	}
	return able > len(voters)/2
}

// stepDownWhenRefused ends the leadership of this member whenever its disk has refused an entry
// that the others may have written. It runs until ctx ends. This member executes nothing until its
// disk has space again.
func (dw *diskWatch) stepDownWhenRefused(ctx context.Context) {
	for {
		select {
		case <-dw.store.Refusals():
		case <-ctx.Done():
			return
		}
		select {
		case dw.abandon <- struct{}{}:
		default:
		}
		dw.stepDown(ctx)
		dw.compactWhileRefused(ctx)
	}
}

// stepDown proposes another entry. Raft steps down when it can't write that entry.
func (dw *diskWatch) stepDown(ctx context.Context) {
	for dw.group.raft.State() == raft.Leader && ctx.Err() == nil {
		// The entry has no commands, so it does no harm if the disk has space again.
		next := &storagepb.Entry{Version: dw.applied.Position().Version, Term: dw.group.raft.CurrentTerm()}
		err := dw.life.awaitFuture(ctx, dw.group.raft.Apply(state.Encode(next), enqueueTimeout))
		dw.transferGuard.record(err, time.Now())
		if err == nil {
			return
		}
		sleep(ctx, transferPollInterval) // raft refuses entries while the leadership is handed over
	}
}

// compactWhileRefused drops log entries that the checkpoint contains, until the refused entry is
// written. That may free the space for the entry. Raft's own compaction doesn't help, because it
// waits for the execution of that entry.
func (dw *diskWatch) compactWhileRefused(ctx context.Context) {
	for dw.store.IsWriting() && ctx.Err() == nil && dw.life.err() == nil {
		_ = dw.checkpoints.FlushTo(dw.applied.Index())
		flushed, _ := dw.store.Kept()
		first, err := dw.store.FirstIndex()
		last, err2 := dw.store.LastIndex()
		last = min(flushed, last-min(last, dw.group.raft.ReloadableConfig().TrailingLogs))
		if err == nil && err2 == nil && 0 < first && first <= last {
			_ = dw.store.DeleteRange(first, last)
		}
		sleep(ctx, 3*disk.MeasureInterval) // a refused write here delays the entry, too: leave it time for its next attempt
	}
}

// abandoned receives a value when the disk has refused an entry. The proposer then stops waiting.
func (dw *diskWatch) abandoned() <-chan struct{} { return dw.abandon }
