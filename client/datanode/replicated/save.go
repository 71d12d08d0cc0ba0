package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
)

const (
	// saveRetryPause follows a failed checkpoint.
	saveRetryPause = 5 * time.Second
	// syncDelay lets the checkpoints of one round share a Sync.
	syncDelay = 10 * time.Millisecond
	// A state is busy if one call has kept it from changing for busyTime.
	busyTime = 2 * time.Second
	// maxHangingSaves may run beside checkpointWorkers. Each may have a copy of its state.
	maxHangingSaves = 8
)

var errStateIsBusy = errors.New("a call of Apply, Snapshot or Hash has not returned")

// saveStatus is what the log's budget knows about the checkpoints of a replica.
type saveStatus struct {
	// running is true during a checkpoint for the budget. failed is nil after a success.
	running atomic.Bool
	failed  atomic.Pointer[failedSave]
	busy    atomic.Bool
	// The rounds have found the turn taken since takenAt, with the state at takenSeq.
	takenAt  time.Time
	takenSeq uint64
}

type failedSave struct {
	err     error
	retryAt time.Time
}

// startSaves saves each state in the background, so that a hanging one delays no other. It then
// calls release.
func (s *storage) startSaves(replicas []*replica, release func(*replica)) {
	for _, r := range replicas {
		if r.saves.running.Swap(true) {
			release(r)
			continue
		}
		s.budget.saves.Go(func() {
			s.save(r)
			release(r)
			r.saves.running.Store(false)
			select {
			case s.budget.saved <- struct{}{}:
			default:
			}
		})
	}
}

func (s *storage) save(r *replica) {
	failed := r.saves.failed.Load()
	switch {
	case !r.hasUnsavedState():
		r.noteSave(nil)
		return
	case r.saves.busy.Load(), failed != nil && time.Now().Before(failed.retryAt), s.engine == nil && r.mayNeedPreviousBuild():
		return
	}
	var err error
	finish := r.backend.checkpoint
	if b, ok := r.backend.(*diskBackend); ok {
		err = r.syncOutcomes() // a gap can't be found again after the checkpoint
		finish = b.beginCheckpoint()
		err = errors.Join(err, s.engine.syncAfter(syncDelay))
	}
	if err == nil {
		err = r.withSaveSlot(finish)
	}
	if err != nil {
		_ = s.folder.ProbeDisk() // on a full disk, that frees the reserve
	}
	r.noteSave(err)
}

// withSaveSlot limits the checkpoints that run at once. One that takes too long for its size may
// hang, and counts only towards maxHangingSaves as soon as there is room among those.
func (r *replica) withSaveSlot(save func() error) error {
	budget := r.s.storage.budget
	patience := busyTime
	if b, ok := r.backend.(*memoryBackend); ok {
		patience += time.Duration(b.snapshotBytes()/minInstallRate) * time.Second
	}
	_ = budget.saveSlots.Acquire(context.Background(), 1) // it fails only with its context
	running, end := context.WithCancel(context.Background())
	var hangs bool
	decided := make(chan struct{})
	overdue := time.AfterFunc(patience, func() {
		defer close(decided)
		hangs = budget.hangingSaves.Acquire(running, 1) == nil
		if hangs {
			budget.saveSlots.Release(1)
		}
	})
	err := save()
	end()
	if !overdue.Stop() {
		<-decided
	}
	if hangs {
		budget.hangingSaves.Release(1)
	} else {
		budget.saveSlots.Release(1)
	}
	return err
}

// noteSave records the result of a checkpoint.
func (r *replica) noteSave(err error) {
	if err == nil || r.ctx.Err() != nil {
		r.saves.failed.Store(nil)
	} else if r.saves.failed.Swap(&failedSave{err, time.Now().Add(saveRetryPause)}) == nil {
		r.logger.Error("the state was not saved, so the log can't be shortened", "error", err)
	}
}

// watchTurn finds out whether the state is busy. Each round of the budget calls it.
func (r *replica) watchTurn() {
	w := &r.saves
	seq := r.applied().Seq
	isFree := r.turn.TryAcquire(1)
	if isFree {
		r.turn.Release(1)
	}
	if isFree || seq != w.takenSeq || w.takenAt.IsZero() {
		w.takenAt = time.Now()
		w.takenSeq = seq
	}
	w.busy.Store(time.Since(w.takenAt) >= busyTime)
}

// whyStuck returns why the replica can't shorten its log, or nil.
func (r *replica) whyStuck() error {
	if err := r.checkNotBlocked(); err != nil {
		return err
	}
	if failed := r.saves.failed.Load(); failed != nil {
		return failed.err
	}
	if r.saves.busy.Load() {
		return errStateIsBusy
	}
	return r.checkNoSlowQuery()
}

// stuckLogBytes returns what the replica takes of the files and can't free. Unless it is stuck,
// that is only the log that it has found at its start, until it learns what is committed.
func (r *replica) stuckLogBytes() int64 {
	last := r.LogEnd().Seq
	if r.whyStuck() == nil {
		if !r.mayNeedPreviousBuild() {
			return 0
		}
		last = min(last, r.replayThrough)
	}
	r.retention.mu.Lock()
	defer r.retention.mu.Unlock()
	return r.log.FileBytesBetween(r.savableSeq(), last)
}

// needsAnotherSave reports whether a failed checkpoint is due again, and the log needs it.
func (r *replica) needsAnotherSave() bool {
	failed := r.saves.failed.Load()
	return failed != nil && time.Now().After(failed.retryAt) && r.s.storage.logs.LiveBytes() > r.s.storage.budget.limit.Load()/2
}

// stuckShare returns the part of a limit from which stuck replicas get no more entries.
func stuckShare(limit int64) int64 { return limit / 8 * 5 }

// checkLogMayGrow returns an error if the replica can't shorten its log, and has used its share.
// Together, such replicas leave a quarter of the limit to the others.
func (r *replica) checkLogMayGrow() error {
	cause := r.whyStuck()
	if cause == nil {
		return nil
	}
	own := r.stuckLogBytes()
	s := r.s.storage
	limit := s.budget.limit.Load()
	if max(own, s.budget.stuckBytes.Load()) < stuckShare(limit) || own <= limit/8/int64(max(1, s.replicaCount())) {
		return nil
	}
	if err := cmp.Or(r.checkNotBlocked(), r.checkNoSlowQuery()); err != nil { // the storage works
		return err
	}
	return fmt.Errorf("%w: region %s can't save its state, and has used its share of the log: %w", datanode.ErrStorageFailed, r.info.Region, cause)
}
