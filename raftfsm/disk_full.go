package raftfsm

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/sleep"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A metasrv leader with a full disk refuses writes, so it hands over to a member with free space.
// Voting needs a disk write, so the successor must be able to win with only the voters that have
// free space. If these voters are not a quorum, the leader stays in office to serve reads.

// diskFullChecksBeforeTransfer is the number of consecutive checks that must find the disk full
// before the leader hands over. The delay lets the other members detect whether their disks are
// full too.
const diskFullChecksBeforeTransfer = 3

// autoTransferTimeout is the timeout of one automatic leadership transfer.
const autoTransferTimeout = 10 * time.Second

// fullDiskHandler gives up this member's leadership when its disk is full.
type fullDiskHandler struct {
	dataDir            string
	log                *slog.Logger
	applied            *fsm.AppliedState
	checkpoints        *fsm.Checkpointer
	store              *logstore.Store
	disk               *disk.Space
	transferWatchdog   *transferWatchdog
	transferLeadership transferFunc
	life               *lifecycle
	group              *raftGroup
	peers              *peerClient
	leader             *leaderState
	commitGuard        *commitGuard

	mu sync.Mutex
	// entryRejected is closed and replaced when a full disk has rejected a log entry.
	entryRejected chan struct{}
}

// transferLeadershipWhenFull tries to hand over the leadership whenever the disk is full. It runs
// until ctx is done.
func (dw *fullDiskHandler) transferLeadershipWhenFull(ctx context.Context) {
	ticker := time.NewTicker(disk.MeasureInterval)
	defer ticker.Stop()
	for full := 0; ; {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if _, leads := dw.leader.current(); !leads || dw.disk.Level() == disk.LevelOK {
			full = 0
		} else if full++; full >= diskFullChecksBeforeTransfer {
			dw.tryTransferLeadership(ctx)
		}
	}
}

func (dw *fullDiskHandler) tryTransferLeadership(ctx context.Context) {
	if !dw.majorityHasSpace(ctx) {
		return
	}
	if dw.disk.Measure(time.Now()); dw.disk.Level() == disk.LevelOK {
		return // the local disk has free space again too
	}
	dw.log.Warn("the disk is full, so this member hands the metasrv leadership over to a member with free space", "data_dir", dw.dataDir)
	bounded, cancel := context.WithTimeout(ctx, autoTransferTimeout)
	defer cancel()
	if _, err := dw.transferLeadership(bounded, ""); err != nil && ctx.Err() == nil {
		dw.log.Warn("the metasrv leadership was not handed over", "error", err)
	}
}

// majorityHasSpace reports whether the other voters that have space form a majority of all voters.
func (dw *fullDiskHandler) majorityHasSpace(ctx context.Context) bool {
	voters := dw.group.voters()
	able := 0
	for _, resp := range dw.peers.fetchStatuses(ctx, voters, false) {
		if resp.GetHasSpace() {
			able++
		}
	}
	return able > len(voters)/2
}

// stepDownOnRejectedWrite steps down whenever a full disk rejects an entry that may already be
// replicated. This member can't apply entries until space is freed, so it must not lead. It runs
// until ctx is done.
func (dw *fullDiskHandler) stepDownOnRejectedWrite(ctx context.Context) {
	for {
		select {
		case <-dw.store.DiskFullEvents():
		case <-ctx.Done():
			return
		}
		dw.mu.Lock()
		close(dw.entryRejected)
		dw.entryRejected = make(chan struct{})
		dw.mu.Unlock()
		dw.stepDown(ctx)
		dw.compactUntilEntryWritten(ctx)
	}
}

// stepDown forces raft to step down by proposing an empty entry, which raft fails to write to the
// full disk.
func (dw *fullDiskHandler) stepDown(ctx context.Context) {
	for dw.group.raft.State() == raft.Leader && ctx.Err() == nil {
		// The entry has no commands, so it does no harm if the disk has space again.
		next := &storagepb.Entry{Version: dw.applied.Position().Version, Term: dw.group.raft.CurrentTerm()}
		err := dw.life.awaitFuture(ctx, dw.group.raft.Apply(state.Encode(next), enqueueTimeout))
		dw.transferWatchdog.recordProposalResult(err, time.Now())
		if err == nil {
			return
		}
		sleep.For(ctx, transferPollInterval) // raft refuses entries while the leadership is handed over
	}
}

// compactUntilEntryWritten compacts the log to free disk space, until the pending write of a log
// entry succeeds. Raft's own compaction can't help, because it would wait for the pending entry to
// be applied.
func (dw *fullDiskHandler) compactUntilEntryWritten(ctx context.Context) {
	for dw.store.IsWriting() && ctx.Err() == nil && dw.life.err() == nil {
		_ = dw.checkpoints.FlushTo(dw.applied.Index())
		flushed, _ := dw.store.StateIndexes()
		first, err := dw.store.FirstIndex()
		last, err2 := dw.store.LastIndex()
		last = min(flushed, last-min(last, dw.group.raft.ReloadableConfig().TrailingLogs))
		if err == nil && err2 == nil && 0 < first && first <= last {
			dw.commitGuard.recordApplied()
			_ = dw.store.DeleteRange(first, last)
		}
		sleep.For(ctx, 3*disk.MeasureInterval) // a failed compaction blocks the entry's retries, so pause
	}
}

// nextRejection returns a channel that is closed when the disk next rejects an entry. The proposer
// then stops waiting for all entries in flight.
func (dw *fullDiskHandler) nextRejection() <-chan struct{} {
	dw.mu.Lock()
	defer dw.mu.Unlock()
	return dw.entryRejected
}
