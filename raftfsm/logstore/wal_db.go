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
	// Files and AroundMeta let tests observe writes and inject errors. Files wraps the segment
	// files, and AroundMeta wraps writes to the metadata file.
	Files      func(types.VFS) types.VFS
	AroundMeta func(write func() error) error
}

// openWAL opens or creates the raft-wal log in dir.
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
		log.persistLastIndex = db.persistLastIndex
	}
	return log, err
}

// walDB is a DB backed by raft-wal. It reopens the log after a failed write, because raft-wal's
// in-memory state then disagrees with its files. Without reopening, raft-wal could append after a
// torn write, treat a segment without an index as sealed, or append to a sealed segment.
type walDB struct {
	dir     string
	options WALOptions
	files   types.VFS
	meta    *walMeta

	// writeLock serializes writes and reopening. Raft compacts and appends in different goroutines,
	// and after either fails, neither may write until the log is reopened.
	writeLock disk.Lock
	// reopening counts the goroutines that reopen the log.
	reopening sync.WaitGroup

	// Reading the field log requires writeLock or mu. Replacing it requires both.
	mu  sync.RWMutex
	log *wal.WAL

	// lastIndexMu serializes DeleteRange with persisting the last log index.
	lastIndexMu sync.Mutex

	failureMu sync.Mutex
	// needsReopen is set after a write has failed for lack of space. The log must be reopened
	// before the next write.
	needsReopen bool
	// failure is the first write error that was not caused by a full disk. It blocks all further
	// writes.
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
	w := &walDB{dir: dir, options: o, meta: meta, writeLock: disk.NewLock()}
	w.files = &walFiles{VFS: walfs.New(), onError: w.recordFailure}
	if o.Files != nil {
		w.files = o.Files(w.files)
	}
	meta.onError, meta.wrapWrite = w.recordFailure, o.AroundMeta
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
	err = disk.RecoverAsDamaged(w.dir, func() (err error) {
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
	// Sync the folder, because a crashed process may have created files whose directory entries are
	// not durable yet.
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
		w.needsReopen = true
	} else if w.failure == nil {
		w.failure = err
	}
}

func (w *walDB) failureState() (stale bool, failure error) {
	w.failureMu.Lock()
	defer w.failureMu.Unlock()
	return w.needsReopen, w.failure
}

// reopen reopens the log if a write has failed for lack of space. Reads use the old handle until
// that succeeds. The caller must hold w.writeLock.
func (w *walDB) reopen() error {
	if stale, failure := w.failureState(); !stale || failure != nil {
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
	w.needsReopen = false
	w.failureMu.Unlock()
	return old.Close()
}

// reopenInBackground reopens the log in the background. Reopening can take a few hundred
// milliseconds, so leaving it to the next write would stall raft's heartbeats. On failure, the next
// write retries or returns the error.
func (w *walDB) reopenInBackground() {
	w.reopening.Go(func() {
		w.writeLock.Lock()
		defer w.writeLock.Unlock()
		_ = w.reopen()
	})
}

// write runs call, a write operation, after reopening the log if necessary.
func (w *walDB) write(call func(*wal.WAL) error) error {
	w.writeLock.Lock()
	defer w.writeLock.Unlock()
	for {
		if err := w.reopen(); err != nil {
			return err
		}
		err := call(w.log)
		if err == nil {
			return nil
		}
		if errors.Is(err, wal.ErrSealed) {
			// ErrSealed means that raft-wal failed to create the next segment. Handle the
			// underlying error, which recordFailure has stored.
			switch stale, failure := w.failureState(); {
			case failure != nil:
				return failure
			case stale:
				continue
			}
		}
		w.recordFailure(err)
		if disk.IsFull(err) {
			w.reopenInBackground()
		}
		return err
	}
}

// StoreLogs appends entries.
func (w *walDB) StoreLogs(logs []*raft.Log) error {
	if err := w.write(func(log *wal.WAL) error { return log.StoreLogs(logs) }); err != nil || len(logs) == 0 {
		return err
	}
	// Persist the last index after the first write to each segment. Otherwise the startup check
	// could not distinguish a segment that has lost its content from a new, empty one.
	list, persistedLastIndex := w.meta.segmentsAndLastIndex()
	if n := len(list.Segments); n > 0 && persistedLastIndex < list.Segments[n-1].BaseIndex {
		if err := w.persistLastIndex(); err != nil && !disk.IsFull(err) { // on a full disk, a later write retries
			return err
		}
	}
	return nil
}

// StoreLog appends an entry.
func (w *walDB) StoreLog(log *raft.Log) error { return w.StoreLogs([]*raft.Log{log}) }

// DeleteRange deletes the entries from first to last, which must be a prefix or a suffix of the
// log.
func (w *walDB) DeleteRange(first, last uint64) error {
	w.lastIndexMu.Lock()
	defer w.lastIndexMu.Unlock()
	defer w.meta.setLastIndexCap(math.MaxUint64)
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
		case last < end: // deleting a prefix leaves the last index unchanged
		case first <= begin:
			w.meta.setLastIndexCap(0)
		default:
			w.meta.setLastIndexCap(first - 1)
		}
		return log.DeleteRange(first, last)
	})
}

// persistLastIndex persists the last log index, so that lost entries are detected at the next
// start.
func (w *walDB) persistLastIndex() error {
	w.lastIndexMu.Lock()
	defer w.lastIndexMu.Unlock()
	if stale, failure := w.failureState(); stale || failure != nil {
		return failure
	}
	end, err := w.LastIndex()
	if err != nil {
		return err
	}
	return w.meta.persistLastIndex(end)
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
		// Retry on ErrClosed, because raft-wal v0.4.2 can close a deleted segment just before a
		// reader uses it. The retry sees only the remaining segments.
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

// SetUint64 is unsupported, because Store writes integers through Set to add a checksum.
func (w *walDB) SetUint64([]byte, uint64) error { return errors.ErrUnsupported }

// GetUint64 is unsupported, because Store reads integers through Get to verify their checksum.
func (w *walDB) GetUint64([]byte) (uint64, error) { return 0, errors.ErrUnsupported }

// Close persists the last log index and closes the log.
func (w *walDB) Close() error {
	w.reopening.Wait()
	var err error
	if _, failure := w.failureState(); failure == nil {
		err = w.persistLastIndex()
	}
	if disk.IsFull(err) {
		err = nil
	}
	return errors.Join(err, w.log.Close(), w.meta.close())
}

var _ DB = (*walDB)(nil)
