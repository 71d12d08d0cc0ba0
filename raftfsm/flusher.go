package raftfsm

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/broken"
)

var errFlusherStopped = errors.New("the flusher has stopped")

// flusher writes the state to the image in the background, one checkpoint at a time. A checkpoint
// is due after some time, after some volume of entries, and after a burst of writes. The image is
// not needed for durability, which the log provides. It limits how much of the log must be kept,
// and replayed at a start.
type flusher struct {
	fsm *fsm
	// timing says when a checkpoint is due.
	timing Timing
	fail   func(error)
	log    *slog.Logger
	watch  *disk.Watchdog
	disk   *disk.Space
	// makeWrite is Config.Disk.
	makeWrite func(write func() error) error
	// afterCheckpoint, if not nil, is called after each checkpoint that was written.
	afterCheckpoint func()
	// closing is closed as soon as the member begins to close. nil means never.
	closing <-chan struct{}

	// mu is held while a checkpoint is written.
	mu    disk.Lock
	image *image
	// peak is the size of the largest state that the image has had, in bytes.
	peak  int64
	gauge sizeGauge
	// err is the reason why a checkpoint failed, if it leaves unknown what is on the disk. Then no
	// further checkpoint is written: a failed sync may have lost pages, and no later checkpoint has
	// the keys of the failed one. A full disk doesn't set err.
	err error
	// broken is closed when err is set.
	broken chan struct{}
	// flushed is the index of the image. size is the size of the image on disk, in bytes.
	flushed atomic.Uint64
	size    atomic.Int64

	// lacking is the size in bytes of the entries that the image lacks.
	lacking atomic.Int64
	wake    chan struct{}
	stop    chan struct{}
	stopped sync.WaitGroup
	// refuseClients is set when lacking reaches refuseAt, and holdEntries when it reaches holdAt.
	// The next checkpoint resets both.
	refuseClients, holdEntries atomic.Bool
	// room is closed and replaced when a checkpoint is taken. Then waiting entries may go on.
	roomMu sync.Mutex
	room   chan struct{}
}

func newFlusher(f *fsm, img *image, timing Timing, fail func(error)) *flusher {
	fl := &flusher{
		fsm: f, image: img, timing: timing, fail: fail, makeWrite: atOnce, log: slog.New(slog.DiscardHandler), peak: img.bytes() / steadyFactor,
		mu:   disk.NewLock(),
		wake: make(chan struct{}, 1), stop: make(chan struct{}), room: make(chan struct{}), broken: make(chan struct{}),
	}
	fl.flushed.Store(f.current.index())
	fl.size.Store(img.bytes())
	f.flusher = fl
	return fl
}

func (fl *flusher) start() { fl.stopped.Go(fl.run) }

func (fl *flusher) run() {
	look := time.NewTicker(min(flushLook, fl.timing.Flush))
	defer look.Stop()
	pace := flushPace{interval: fl.timing.Flush, lastDue: time.Now()}
	for {
		select {
		case now := <-look.C:
			if !pace.due(int(fl.lacking.Load()), now) {
				continue
			}
		case <-fl.wake:
			pace.lastDue = time.Now()
		case <-fl.stop:
			return
		}
		if fl.disk.Out() {
			pace.missed()
			continue
		}
		switch err := fl.flush(); {
		case errors.Is(err, metasrv.ErrDiskFull):
			pace.missed()
		case err != nil:
			fl.fail(err)
			return
		}
	}
}

// refuseAt returns how many bytes of entries the image may lack before the metasrv leader refuses
// the writes of clients. Clients may retry them later. The limit is larger than one checkpoint,
// because entries that arrive while a checkpoint is written wait for the next checkpoint.
func (fl *flusher) refuseAt() int { return fl.timing.FlushBytes + fl.timing.FlushBytes/2 }

// holdAt returns how many bytes of entries the image may lack before further entries wait, on any
// member.
func (fl *flusher) holdAt() int { return 2 * fl.timing.FlushBytes }

// noteUnflushed records what the image lacks, and wakes the flusher if that is too much.
func (fl *flusher) noteUnflushed(u unflushed) {
	fl.lacking.Store(int64(u.bytes))
	if !u.tooMuch(fl.timing) {
		return
	}
	fl.refuseClients.Store(u.bytes >= fl.refuseAt())
	if u.bytes >= fl.holdAt() {
		fl.holdEntries.Store(true)
	}
	select {
	case fl.wake <- struct{}{}:
	default:
	}
}

// throttle waits while holdEntries is set. It is called before entries are executed, and so limits
// the memory of unflushed changes. Between refuseAt and holdAt, only commands of duties are
// accepted.
func (fl *flusher) throttle() {
	for fl.holdEntries.Load() {
		fl.roomMu.Lock()
		room := fl.room
		fl.roomMu.Unlock()
		if !fl.holdEntries.Load() {
			return
		}
		select {
		case <-room:
		case <-fl.broken: // no further checkpoint is taken, and the member is about to end
			return
		case <-fl.closing: // fl.stop would be too late: it is closed after raft has ended, and raft waits for this entry
			return
		}
	}
}

// flush writes one checkpoint. If it returns ErrDiskFull, the image is unchanged, and the next
// checkpoint has the keys of this one. Any other error is final.
func (fl *flusher) flush() error {
	wrote, err := fl.writeCheckpoint()
	if wrote && fl.afterCheckpoint != nil {
		fl.afterCheckpoint()
	}
	return err
}

// writeCheckpoint writes one checkpoint, and reports whether it wrote one.
func (fl *flusher) writeCheckpoint() (bool, error) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.err != nil {
		return false, fl.err
	}
	a, keys, work := fl.fsm.checkpoint()
	fl.makeRoom()
	if a.index() == fl.flushed.Load() {
		return false, nil
	}
	if err := fl.write(a, keys, work); err != nil {
		return false, err
	}
	fl.flushed.Store(a.index())
	if !fl.isClosing() {
		if fl.err = fl.compactIfShrunk(a, len(keys)); fl.err != nil {
			close(fl.broken)
		}
	}
	fl.size.Store(fl.image.bytes())
	return true, fl.err
}

// checkpointToWrite returns the checkpoint itself. In a build with the fault "cut", it returns a
// checkpoint with the right index, but with the values of the current state.
func (fl *flusher) checkpointToWrite(checkpoint *applied) *applied {
	if !broken.Has("cut") {
		return checkpoint
	}
	return &applied{
		view:               fl.fsm.current.Load().view.At(checkpoint.view.Position()),
		configuration:      checkpoint.configuration,
		configurationIndex: checkpoint.configurationIndex,
	}
}

// write writes a checkpoint to the disk.
func (fl *flusher) write(a *applied, keys []string, work unflushed) error {
	path := fl.image.db.Path()
	call := fl.watch.Begin("the flush to "+path, flushTime(len(keys), work.bytes))
	err := fl.makeWrite(func() error { return fl.image.write(fl.checkpointToWrite(a), keys) })
	call.End()
	switch {
	case err == nil:
		return nil
	case disk.IsFull(err):
		fl.disk.RanOut()
		fl.fsm.putBack(keys, work)
		return fmt.Errorf("write %s at index %d: %w", path, a.index(), fl.disk.FullError())
	}
	fl.err = fmt.Errorf("write %s at index %d: %w", path, a.index(), err)
	close(fl.broken)
	return fl.err
}

// flushTime returns how much longer than other calls to the disk a flush may take. It allows for
// the bytes of the entries and one page for each key.
func flushTime(keys, bytes int) time.Duration {
	const pageBytes = 4 << 10
	return disk.WriteTime(int64(keys*pageBytes + bytes))
}

// makeRoom lets entries go on that wait for the image.
func (fl *flusher) makeRoom() {
	fl.refuseClients.Store(false)
	fl.holdEntries.Store(false)
	fl.roomMu.Lock()
	defer fl.roomMu.Unlock()
	close(fl.room)
	fl.room = make(chan struct{})
}

// flushTo writes checkpoints until the image has reached an index.
func (fl *flusher) flushTo(index uint64) error {
	for fl.flushed.Load() < index {
		select {
		case <-fl.stop:
			return errFlusherStopped
		default:
		}
		err := fl.flush()
		if errors.Is(err, metasrv.ErrDiskFull) {
			return err
		}
		if err != nil {
			fl.fail(err)
			return err
		}
	}
	return nil
}

// replace calls swap, which exchanges the image file and returns the new image with its index. No
// checkpoint is written meanwhile.
func (fl *flusher) replace(swap func(old *image) (*image, uint64, error)) error {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	img, index, err := swap(fl.image)
	if err != nil {
		return err
	}
	fl.image, fl.peak = img, 0
	fl.flushed.Store(index)
	fl.size.Store(img.bytes())
	return nil
}

// close ends the loop, writes a last checkpoint unless the member has failed, and closes the image.
func (fl *flusher) close(failed bool) error {
	close(fl.stop)
	fl.stopped.Wait()
	var err error
	if !failed {
		err = fl.flush()
	}
	if errors.Is(err, metasrv.ErrDiskFull) {
		err = nil // the log has the entries that the image lacks
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return errors.Join(err, fl.image.close())
}
