package fsm

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
)

var errStopped = errors.New("the checkpointer has stopped")

// Checkpointer writes the state to state.db in the background, one checkpoint at a time. A
// checkpoint is triggered by elapsed time, by the volume of entries, or by the end of a write
// burst. Durability comes from the log. Checkpoints only limit how much log must be kept and
// replayed at startup.
type Checkpointer struct {
	fsm *FSM
	// limits holds the thresholds that trigger a checkpoint.
	limits   CheckpointLimits
	fail     func(error)
	log      *slog.Logger
	watchdog *disk.Watchdog
	disk     *disk.Space
	// wrapWrite wraps each disk write, so that tests can simulate slow disks.
	wrapWrite func(write func() error) error
	// afterCheckpoint, if not nil, is called after each checkpoint that was written.
	afterCheckpoint func()
	// closing is closed as soon as the member begins to close. nil means never.
	closing <-chan struct{}

	// mu is held while a checkpoint is written.
	mu   disk.Lock
	file *checkpoint.File
	// peakStateBytes is the largest measured size of the state since the last compaction, in bytes.
	peakStateBytes int64
	gauge          stateSizeGauge
	// err is the error of a write that has left the file's content unknown. A full disk is not such
	// an error. Once err is set, no more checkpoints are written: they only write newly changed
	// keys, so they could not repair the file.
	err error
	// failed is closed when err is set.
	failed chan struct{}
	// flushedIndex is the log index of the checkpoint on disk. size is its file size in bytes.
	flushedIndex atomic.Uint64
	size         atomic.Int64

	// unflushedBytes is the total size of the entries applied since the last checkpoint.
	unflushedBytes atomic.Int64
	wake           chan struct{}
	stop           chan struct{}
	stopped        sync.WaitGroup
	// refuseClients is set when unflushedBytes reaches OverloadThresholdBytes, and applyPaused when
	// it reaches applyPauseThresholdBytes. The next checkpoint resets both.
	refuseClients, applyPaused atomic.Bool
	// resume is closed and replaced when a checkpoint starts, to wake the callers of throttle.
	resumeMu sync.Mutex
	resume   chan struct{}
}

func newCheckpointer(f *FSM, file *checkpoint.File, limits CheckpointLimits, fail func(error)) *Checkpointer {
	cp := &Checkpointer{
		fsm: f, file: file, limits: limits, fail: fail, wrapWrite: writeDirectly, log: slog.New(slog.DiscardHandler), peakStateBytes: file.Size() / steadySpaceAmplification,
		mu:   disk.NewLock(),
		wake: make(chan struct{}, 1), stop: make(chan struct{}), resume: make(chan struct{}), failed: make(chan struct{}),
	}
	cp.flushedIndex.Store(f.Applied.Index())
	cp.size.Store(file.Size())
	f.Checkpoints = cp
	return cp
}

// Index returns the index of the checkpoint on the disk.
func (cp *Checkpointer) Index() uint64 { return cp.flushedIndex.Load() }

// Size returns the size of the checkpoint file in bytes.
func (cp *Checkpointer) Size() int64 { return cp.size.Load() }

// IsOverloaded reports whether the checkpoint lags so far behind that client writes must be
// refused.
func (cp *Checkpointer) IsOverloaded() bool { return cp.refuseClients.Load() }

// Start starts the goroutine that writes checkpoints.
func (cp *Checkpointer) Start() { cp.stopped.Go(cp.run) }

func (cp *Checkpointer) run() {
	tick := time.NewTicker(min(flushCheckInterval, cp.limits.Flush))
	defer tick.Stop()
	pace := flushSchedule{interval: cp.limits.Flush, lastDue: time.Now()}
	for {
		select {
		case now := <-tick.C:
			if !pace.shouldFlush(int(cp.unflushedBytes.Load()), now) {
				continue
			}
		case <-cp.wake:
			pace.lastDue = time.Now()
		case <-cp.stop:
			return
		}
		if cp.disk.IsExhausted() {
			pace.retrySoon()
			continue
		}
		switch err := cp.Flush(); {
		case errors.Is(err, metasrv.ErrDiskFull):
			pace.retrySoon()
		case err != nil:
			cp.fail(err)
			return
		}
	}
}

// OverloadThresholdBytes returns the backlog limit for client writes. When this many bytes of
// entries await a checkpoint, the metasrv leader refuses client writes with a retryable error. The
// limit exceeds FlushBytes, to leave room for entries that arrive while a checkpoint is written.
func (cp *Checkpointer) OverloadThresholdBytes() int {
	return cp.limits.FlushBytes + cp.limits.FlushBytes/2
}

// applyPauseThresholdBytes returns the backlog limit for applying entries. When this many bytes of
// entries await a checkpoint, the member pauses until the next checkpoint starts.
func (cp *Checkpointer) applyPauseThresholdBytes() int { return 2 * cp.limits.FlushBytes }

// setBacklog records the backlog since the last checkpoint. If the backlog exceeds the limits, it
// triggers a checkpoint and backpressure.
func (cp *Checkpointer) setBacklog(u flushBacklog) {
	cp.unflushedBytes.Store(int64(u.bytes))
	if !u.exceeds(cp.limits) {
		return
	}
	cp.refuseClients.Store(u.bytes >= cp.OverloadThresholdBytes())
	if u.bytes >= cp.applyPauseThresholdBytes() {
		cp.applyPaused.Store(true)
	}
	select {
	case cp.wake <- struct{}{}:
	default:
	}
}

// throttle blocks while too many applied entries await a checkpoint (see applyPauseThresholdBytes).
// Apply calls it before each entry, to bound the memory of unflushed changes. This is a last
// resort: client writes are already refused at the lower limit OverloadThresholdBytes.
func (cp *Checkpointer) throttle() {
	for cp.applyPaused.Load() {
		cp.resumeMu.Lock()
		resume := cp.resume
		cp.resumeMu.Unlock()
		if !cp.applyPaused.Load() {
			return
		}
		select {
		case <-resume:
		case <-cp.failed: // no more checkpoints follow, and the member is stopping
			return
		case <-cp.closing: // not cp.stop: it closes after raft stops, and raft waits for this entry
			return
		}
	}
}

// Flush writes one checkpoint. After ErrDiskFull, the file is unchanged and the dirty keys carry
// over to the next Flush. Any other error is permanent.
func (cp *Checkpointer) Flush() error {
	wrote, err := cp.writeCheckpoint()
	if wrote && cp.afterCheckpoint != nil {
		cp.afterCheckpoint()
	}
	return err
}

// writeCheckpoint writes a checkpoint unless the file is up to date, and reports whether it did.
func (cp *Checkpointer) writeCheckpoint() (bool, error) {
	cp.mu.Lock()
	defer cp.mu.Unlock()
	if cp.err != nil {
		return false, cp.err
	}
	a, keys, work := cp.fsm.takeDirtyKeys()
	cp.resumeApply()
	if a.Index() == cp.flushedIndex.Load() {
		return false, nil
	}
	if err := cp.write(a, keys, work); err != nil {
		return false, err
	}
	cp.flushedIndex.Store(a.Index())
	if !cp.isClosing() {
		if cp.err = cp.compactIfShrunk(a, len(keys)); cp.err != nil {
			close(cp.failed)
		}
	}
	cp.size.Store(cp.file.Size())
	return true, cp.err
}

// write writes a checkpoint to the disk.
func (cp *Checkpointer) write(a *checkpoint.State, keys []string, work flushBacklog) error {
	path := cp.file.Path()
	call := cp.watchdog.Begin("the flush to "+path, extraFlushTimeout(len(keys), work.bytes))
	err := cp.wrapWrite(func() error { return cp.file.Write(a, keys) })
	call.End()
	switch {
	case err == nil:
		return nil
	case disk.IsFull(err):
		cp.disk.MarkFull()
		cp.fsm.restoreDirtyKeys(keys, work)
		return fmt.Errorf("write %s at index %d: %w", path, a.Index(), cp.disk.FullError())
	}
	cp.err = fmt.Errorf("write %s at index %d: %w", path, a.Index(), err)
	close(cp.failed)
	return cp.err
}

// extraFlushTimeout returns the extra time that the watchdog allows a checkpoint write: enough for
// the given bytes plus one page per key.
func extraFlushTimeout(keys, bytes int) time.Duration {
	const pageBytes = 4 << 10
	return disk.WriteTime(int64(keys*pageBytes + bytes))
}

// resumeApply unblocks the entries that wait in throttle.
func (cp *Checkpointer) resumeApply() {
	cp.refuseClients.Store(false)
	cp.applyPaused.Store(false)
	cp.resumeMu.Lock()
	defer cp.resumeMu.Unlock()
	close(cp.resume)
	cp.resume = make(chan struct{})
}

// FlushTo writes checkpoints until the file includes the entry at index.
func (cp *Checkpointer) FlushTo(index uint64) error {
	for cp.flushedIndex.Load() < index {
		select {
		case <-cp.stop:
			return errStopped
		default:
		}
		err := cp.Flush()
		if errors.Is(err, metasrv.ErrDiskFull) {
			return err
		}
		if err != nil {
			cp.fail(err)
			return err
		}
	}
	return nil
}

// replaceFile replaces the checkpoint file, while no checkpoint is being written. swap does the
// replacement, and returns the new file and its log index.
func (cp *Checkpointer) replaceFile(swap func(old *checkpoint.File) (*checkpoint.File, uint64, error)) error {
	cp.mu.Lock()
	defer cp.mu.Unlock()
	file, index, err := swap(cp.file)
	if err != nil {
		return err
	}
	cp.file, cp.peakStateBytes = file, 0
	cp.flushedIndex.Store(index)
	cp.size.Store(file.Size())
	return nil
}

// Close stops the background goroutine, writes a final checkpoint unless the member has failed, and
// closes the file.
func (cp *Checkpointer) Close(failed bool) error {
	close(cp.stop)
	cp.stopped.Wait()
	var err error
	if !failed {
		err = cp.Flush()
	}
	if errors.Is(err, metasrv.ErrDiskFull) {
		err = nil // safe: the unflushed entries are still in the log
	}
	cp.mu.Lock()
	defer cp.mu.Unlock()
	return errors.Join(err, cp.file.Close())
}
