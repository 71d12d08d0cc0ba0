package logstore

import (
	"errors"
	"math"
	"os"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/metasrv/metasrv/raftfsm/boltfile"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// walSegmentBytes is the size in bytes of a full segment.
const walSegmentBytes = 64 << 20

// WALOptions let tests change how a WAL works.
type WALOptions struct {
	SegmentBytes int
	logger       hclog.Logger
	// Files and AroundMeta let tests watch and refuse writes: Files to the segments, AroundMeta to
	// the list of segments.
	Files      func(types.VFS) types.VFS
	AroundMeta func(write func() error) error
}

// openWAL opens a log in a folder of segments.
func openWAL(dir string, o WALOptions, fail func(error)) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	db, err := openWALDB(dir, o)
	if err != nil {
		return nil, boltfile.OpenError(dir, err)
	}
	log, err := newStore(db, dir, fail)
	if err == nil {
		log.recordEnd = db.recordEnd
	}
	return log, err
}

// walDB is a DB that uses raft-wal. After a failed write, the memory of raft-wal differs from its
// files. It would write after the remains of the failed write, take a segment for full whose index
// is missing, or append to a full one. So walDB reopens the log before the next write.
type walDB struct {
	dir     string
	options WALOptions
	files   types.VFS
	meta    *walMeta

	// writing is held during a write, and while the log is reopened. Raft drops old entries in
	// another goroutine than it appends new ones. If one of them fails, the other must not use the
	// open log either.
	writing disk.Lock
	// reopening counts the goroutines that reopen the log.
	reopening sync.WaitGroup

	// log may be read with writing or mu. It changes while both are held.
	mu  sync.RWMutex
	log *wal.WAL

	// endMu is held while entries are dropped, and while the end of the log is recorded.
	endMu sync.Mutex

	failureMu sync.Mutex
	// stale is set if a write found no space. The log must be reopened before the next write.
	stale bool
	// failure is any other error of a write. No write is tried after it.
	failure error
}

func openWALDB(dir string, o WALOptions) (*walDB, error) {
	if err := requireWALMeta(dir); err != nil {
		return nil, err
	}
	meta, err := openWALMeta(dir)
	if err != nil {
		return nil, err
	}
	w := &walDB{dir: dir, options: o, meta: meta, writing: disk.NewLock()}
	w.files = &walFiles{VFS: walfs.New(), failed: w.recordFailure}
	if o.Files != nil {
		w.files = o.Files(w.files)
	}
	meta.failed, meta.wrapWrite = w.recordFailure, o.AroundMeta
	if w.log, err = w.open(); err != nil {
		return nil, errors.Join(err, meta.close())
	}
	return w, nil
}

// open checks and repairs the files, and opens them.
func (w *walDB) open() (log *wal.WAL, err error) {
	if err := repairWAL(w.dir, w.files, w.meta); err != nil {
		return nil, err
	}
	err = disk.Guarded(w.dir, func() (err error) {
		log, err = wal.Open(w.dir, wal.WithLogger(w.options.logger), wal.WithSegmentSize(w.options.SegmentBytes),
			wal.WithMetaStore(w.meta), wal.WithSegmentFiler(segment.NewFiler(w.dir, w.files)))
		return err
	})
	if errors.Is(err, wal.ErrCorrupt) {
		return nil, disk.Damaged(w.dir, "%v", err)
	}
	if err != nil {
		return nil, err
	}
	// If the previous process ended early, the folder may list files that a power cut would remove.
	if err := disk.SyncDir(w.dir); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// recordFailure records the error of a write.
func (w *walDB) recordFailure(err error) {
	w.failureMu.Lock()
	defer w.failureMu.Unlock()
	if disk.IsFull(err) {
		w.stale = true
	} else if w.failure == nil {
		w.failure = err
	}
}

func (w *walDB) state() (stale bool, failure error) {
	w.failureMu.Lock()
	defer w.failureMu.Unlock()
	return w.stale, w.failure
}

// reopen reopens the log if it is stale. Until that succeeds, reads use the old one. The caller
// holds w.writing.
func (w *walDB) reopen() error {
	if stale, failure := w.state(); !stale || failure != nil {
		return failure
	}
	log, err := w.open()
	if err != nil {
		w.recordFailure(err)
		return err
	}
	w.mu.Lock()
	old := w.log
	w.log = log
	w.mu.Unlock()
	w.failureMu.Lock()
	w.stale = false
	w.failureMu.Unlock()
	return old.Close()
}

// reopenSoon reopens the log in the background. That takes up to a few tenths of a second. If the
// next write did it, raft could not respond to heartbeats meanwhile. If it fails, the next write
// tries again or returns the reason.
func (w *walDB) reopenSoon() {
	w.reopening.Go(func() {
		w.writing.Lock()
		defer w.writing.Unlock()
		_ = w.reopen()
	})
}

// write makes a call that changes the log.
func (w *walDB) write(call func(*wal.WAL) error) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	for {
		if err := w.reopen(); err != nil {
			return err
		}
		err := call(w.log)
		if err == nil {
			return nil
		}
		if errors.Is(err, wal.ErrSealed) {
			// The segment is full, and there is no next one. The reason is recorded.
			switch stale, failure := w.state(); {
			case failure != nil:
				return failure
			case stale:
				continue
			}
		}
		w.recordFailure(err)
		if disk.IsFull(err) {
			w.reopenSoon()
		}
		return err
	}
}

// StoreLogs appends entries.
func (w *walDB) StoreLogs(logs []*raft.Log) error {
	if err := w.write(func(log *wal.WAL) error { return log.StoreLogs(logs) }); err != nil || len(logs) == 0 {
		return err
	}
	// The first write to a segment is recorded. So a used segment is never taken for a new one.
	list, recordedEnd := w.meta.current()
	if n := len(list.Segments); n > 0 && recordedEnd < list.Segments[n-1].BaseIndex {
		if err := w.recordEnd(); err != nil && !disk.IsFull(err) { // a later write records it
			return err
		}
	}
	return nil
}

// StoreLog appends an entry.
func (w *walDB) StoreLog(log *raft.Log) error { return w.StoreLogs([]*raft.Log{log}) }

// DeleteRange drops entries at one end of the log.
func (w *walDB) DeleteRange(first, last uint64) error {
	w.endMu.Lock()
	defer w.endMu.Unlock()
	defer w.meta.setCeiling(math.MaxUint64)
	return w.write(func(log *wal.WAL) error {
		begin, err := log.FirstIndex()
		if err != nil {
			return err
		}
		end, err := log.LastIndex()
		if err != nil {
			return err
		}
		switch {
		case last < end: // at the front
		case first <= begin:
			w.meta.setCeiling(0)
		default:
			w.meta.setCeiling(first - 1)
		}
		return log.DeleteRange(first, last)
	})
}

// recordEnd records the end of the log, so that the next start notices missing entries.
func (w *walDB) recordEnd() error {
	w.endMu.Lock()
	defer w.endMu.Unlock()
	if stale, failure := w.state(); stale || failure != nil {
		return failure
	}
	end, err := w.LastIndex()
	if err != nil {
		return err
	}
	return w.meta.recordEnd(end)
}

// FirstIndex returns the index of the first entry, or 0 if the log is empty.
func (w *walDB) FirstIndex() (uint64, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.log.FirstIndex()
}

// LastIndex returns the index of the last entry, or 0 if the log is empty.
func (w *walDB) LastIndex() (uint64, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.log.LastIndex()
}

// GetLog reads an entry.
func (w *walDB) GetLog(index uint64, log *raft.Log) error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for {
		// raft-wal v0.4.2 closes dropped segments once no reader uses them. A reader that is about
		// to use a segment may find it closed. The next read uses the segments that are left.
		if err := w.log.GetLog(index, log); !errors.Is(err, os.ErrClosed) {
			return err
		}
	}
}

// Set stores a value.
func (w *walDB) Set(key, value []byte) error { return w.meta.SetStable(key, value) }

// Get returns a value, or raftboltdb.ErrKeyNotFound.
func (w *walDB) Get(key []byte) ([]byte, error) {
	value, err := w.meta.GetStable(key)
	if err == nil && value == nil {
		err = raftboltdb.ErrKeyNotFound
	}
	return value, err
}

// SetUint64 is not used, because the values of a Store have checksums.
func (w *walDB) SetUint64([]byte, uint64) error { return errors.ErrUnsupported }

// GetUint64 is not used.
func (w *walDB) GetUint64([]byte) (uint64, error) { return 0, errors.ErrUnsupported }

// Close records the end of the log, and closes it.
func (w *walDB) Close() error {
	w.reopening.Wait()
	var err error
	if _, failure := w.state(); failure == nil {
		err = w.recordEnd()
	}
	if disk.IsFull(err) {
		err = nil
	}
	return errors.Join(err, w.log.Close(), w.meta.close())
}

var _ DB = (*walDB)(nil)
