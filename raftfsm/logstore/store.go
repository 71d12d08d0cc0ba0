package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/boltfile"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// DB is a storage backend for log entries and for raft's term and vote.
type DB interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// Store is the raft log of a member. It wraps a DB with the safety checks that the package
// documentation lists.
type Store struct {
	db   DB
	path string
	// stateIndexes returns the checkpoint index and the applied index. The entries between them
	// must stay in the log.
	stateIndexes func() (flushed, applied uint64)
	fail         func(error)
	watchdog     *disk.Watchdog
	disk         *disk.Space
	// wrapWrite wraps each disk write. onSync, if set, is called after each write of entries.
	wrapWrite func(write func() error) error
	onSync    func(Write)
	// pins protects entries from compaction for members that receive a snapshot. It may be nil.
	pins *Pins
	// stop is closed when the member closes.
	stop <-chan struct{}
	// firstChecksummedIndex is the index of the first entry that must have a checksum.
	firstChecksummedIndex uint64
	// resetExpected is set after a snapshot install. It allows raft to empty the log before storing
	// the next entry.
	resetExpected atomic.Bool
	// truncated is set between a truncation of the log's end and the next append. On a full disk,
	// that append waits for space. It must not fail, because raft only updates its cached last
	// index after a successful append.
	truncated atomic.Bool
	// truncations counts the truncations of the log's end.
	truncations atomic.Int64
	// isLeader reports whether this member is the raft leader. It is nil while raft starts.
	isLeader atomic.Pointer[func() bool]
	// bootstrapping is set while raft bootstraps the cluster. RaftLog normally hides fatal errors
	// from raft, which can't handle them. During the bootstrap it returns them, because raft just
	// passes them to its caller.
	bootstrapping atomic.Bool
	// pendingWrite is the pending background write of the leader's entries, or nil. See
	// parallel.go.
	pendingWrite atomic.Pointer[parallelWrite]
	// parallelDisabled is set once a background write has failed for lack of space. Commands are
	// then written synchronously until the process exits.
	parallelDisabled atomic.Bool
	// stepDown is signalled when a background write fails for lack of space, so that the leader
	// steps down.
	stepDown chan struct{}
	// blocking is set while raft's main goroutine waits for the disk to write received entries.
	// blocked receives a value when such a write begins.
	blocking atomic.Bool
	blocked  chan struct{}
	// dropLock is held while entries are deleted. retryGet acquires it to read without concurrent
	// deletions.
	dropLock disk.Lock
	// persistLastIndex persists the last log index, so that lost entries are detected at startup.
	// It is nil for a DB that detects such a loss itself.
	persistLastIndex func() error
}

// ErrStopping is returned for an operation that was abandoned because the member is shutting down.
var ErrStopping = errors.New("this member is stopping")

// extraWriteTimeout returns the extra time that the disk watchdog allows for writing the given
// entries.
func extraWriteTimeout(logs []*raft.Log) time.Duration {
	return disk.WriteTime(int64(dataBytes(logs)))
}

func dataBytes(logs []*raft.Log) (bytes int) {
	for _, log := range logs {
		bytes += len(log.Data)
	}
	return bytes
}

// Write describes a completed write and sync of log entries.
type Write struct {
	// First and Last are the indexes of the first and the last entry.
	First, Last uint64
	Began       time.Time
	Took        time.Duration
	// Bytes is the size of the entries' data.
	Bytes int
}

// Config holds the options for Open.
type Config struct {
	Kind Kind
	// Fail is called on a fatal error, to stop the member.
	Fail   func(error)
	Logger hclog.Logger
	// Watchdog detects hung disk operations, Space is notified when the disk is full, and Write
	// wraps each write. Each may be nil. They are not used during Open.
	Watchdog *disk.Watchdog
	Space    *disk.Space
	Write    func(write func() error) error
	// Synced, if set, is called after each write of entries.
	Synced func(Write)
	// Stop is closed when the member closes.
	Stop <-chan struct{}
	// Wrap and WAL let tests simulate disks.
	Wrap func(DB) DB
	WAL  WALOptions
}

// Open opens the log of a data folder, or creates it. It returns a KindError if the folder has a
// log of another kind.
func Open(dir string, c Config) (s *Store, err error) {
	if err := checkKind(dir, c.Kind); err != nil {
		return nil, err
	}
	path := Path(dir, c.Kind)
	if c.Kind == WAL {
		options := c.WAL
		options.SegmentBytes, options.logger = cmp.Or(options.SegmentBytes, walSegmentBytes), c.Logger
		s, err = openWAL(path, options, c.Fail)
	} else {
		s, err = openBolt(path, c.Fail)
	}
	if err != nil {
		return nil, err
	}
	if c.Wrap != nil {
		s.db = c.Wrap(s.db)
	}
	if c.Write != nil {
		s.wrapWrite = c.Write
	}
	s.watchdog, s.disk, s.stop, s.onSync = c.Watchdog, c.Space, c.Stop, c.Synced
	return s, nil
}

// openBolt opens the raft-boltdb log at path.
func openBolt(path string, fail func(error)) (*Store, error) {
	if err := boltfile.Check(path, "logs", "conf"); err != nil {
		return nil, err
	}
	db, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltfile.Options()})
	if err != nil {
		return nil, boltfile.OpenError(path, err)
	}
	return newStore(db, path, fail)
}

// newStore wraps db in a Store. It closes db on error.
func newStore(db DB, path string, fail func(error)) (*Store, error) {
	s := &Store{
		db: db, path: path, fail: fail, wrapWrite: func(write func() error) error { return write() }, stateIndexes: func() (uint64, uint64) { return 0, 0 },
		stepDown: make(chan struct{}, 1), blocked: make(chan struct{}, 1), dropLock: disk.NewLock(),
	}
	if err := s.initStableStore(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

// Path returns the file or the folder of the log.
func (s *Store) Path() string { return s.path }

// SetStateIndexesFunc sets the callback that returns the checkpoint index and the applied index.
// Call it before raft starts.
func (s *Store) SetStateIndexesFunc(indexes func() (flushed, applied uint64)) {
	s.stateIndexes = indexes
}

// SetPins sets the Pins that protect entries from compaction. Call it before raft starts.
func (s *Store) SetPins(p *Pins) { s.pins = p }

// Pins returns the pins that protect entries from compaction for lagging members.
func (s *Store) Pins() *Pins { return s.pins }

// SetIsLeaderFunc sets the callback that reports whether this member is the raft leader.
func (s *Store) SetIsLeaderFunc(leads func() bool) { s.isLeader.Store(&leads) }

// SetBootstrapping marks whether raft is bootstrapping the cluster. RaftLog normally hides fatal
// errors from raft, which can't handle them. During the bootstrap it returns them, because raft
// just passes them to its caller.
func (s *Store) SetBootstrapping(bootstrapping bool) { s.bootstrapping.Store(bootstrapping) }

// CheckWritable returns ErrDiskFull while the file system refuses writes.
func (s *Store) CheckWritable() error { return s.disk.CheckWritable() }

// StateIndexes returns the checkpoint index and the applied index. The entries between them must
// stay in the log.
func (s *Store) StateIndexes() (flushed, applied uint64) { return s.stateIndexes() }

// Close waits for the last write, and closes the log.
func (s *Store) Close() error {
	if w := s.pendingWrite.Load(); w != nil {
		<-w.done
	}
	return s.db.Close()
}

// read runs call, a read-only operation, under the disk watchdog. An unexpected error stops the
// member.
func (s *Store) read(call func() error) error {
	c := s.watchdog.Begin("a read of "+s.path, 0)
	err := disk.RecoverAsDamaged(s.path, call)
	c.End()
	switch {
	case err == nil, isBenignError(err):
		return err
	case !errors.Is(err, disk.ErrDamaged):
		err = fmt.Errorf("read %s: %w", s.path, err)
	}
	s.fail(err)
	return err
}

// write runs call, a write operation, under the disk watchdog. After ErrDiskFull, nothing has
// changed and call may be retried. Any other failure stops the member, because the content of the
// disk is unknown.
func (s *Store) write(operation string, call func() error) error {
	return s.writeWithExtraTimeout(operation, 0, call)
}

// writeWithExtraTimeout is like write, but extends the watchdog timeout by extra.
func (s *Store) writeWithExtraTimeout(operation string, extra time.Duration, call func() error) error {
	c := s.watchdog.Begin(operation+" to "+s.path, extra)
	err := s.wrapWrite(func() error { return disk.RecoverAsDamaged(s.path, call) })
	c.End()
	switch {
	case err == nil, isBenignError(err):
		return err
	case disk.IsFull(err):
		s.disk.MarkFull()
		return fmt.Errorf("%s to %s: %w", operation, s.path, s.disk.FullError())
	case !errors.Is(err, disk.ErrDamaged):
		err = fmt.Errorf("%s to %s failed: %w. It is unknown what the disk has stored, so this member stops. "+
			"Check the disk, then start the member again", operation, s.path, err)
	}
	s.fail(err)
	return err
}

// writeRetryingIfFull is like write, but on a full disk it waits for space and retries. It is for
// writes whose failure raft can't handle.
func (s *Store) writeRetryingIfFull(operation string, call func() error) error {
	return s.writeLargeRetryingIfFull(operation, 0, call)
}

// writeLargeRetryingIfFull is like writeRetryingIfFull, but extends the watchdog timeout by extra.
func (s *Store) writeLargeRetryingIfFull(operation string, extra time.Duration, call func() error) error {
	for {
		err := s.writeWithExtraTimeout(operation, extra, call)
		if !errors.Is(err, metasrv.ErrDiskFull) || s.disk == nil {
			return err
		}
		if !s.disk.AwaitFreeSpace(s.stop) {
			return ErrStopping
		}
	}
}

// PersistLastIndex persists the last log index, so that lost entries are detected at the next
// start. On a full disk it keeps the older index, which only weakens the check.
func (s *Store) PersistLastIndex() {
	if s.persistLastIndex != nil {
		_ = s.write("a write", s.persistLastIndex)
	}
}

// FirstIndex returns the index of the first entry, or 0 if the log is empty.
func (s *Store) FirstIndex() (index uint64, err error) {
	err = s.read(func() error {
		index, err = s.db.FirstIndex()
		return err
	})
	return index, err
}

// LastIndex returns the index of the last entry that raft has stored, or 0 if the log is empty.
// This entry may not be on the disk yet.
func (s *Store) LastIndex() (index uint64, err error) {
	if w := s.pendingWrite.Load(); w != nil {
		return w.lastIndex(), nil
	}
	err = s.read(func() error {
		index, err = s.db.LastIndex()
		return err
	})
	return index, err
}

// GetLog reads an entry.
func (s *Store) GetLog(index uint64, log *raft.Log) error {
	if s.getPendingEntry(index, log) {
		return nil
	}
	return s.read(func() error {
		switch err := s.db.GetLog(index, log); {
		case errors.Is(err, raft.ErrLogNotFound):
			if err := s.retryGet(index, log); err != nil {
				return err
			}
		case err != nil && !isBenignError(err):
			return disk.Damaged(s.path, "entry %d: %v", index, err)
		case err != nil:
			return err
		}
		if err := stripChecksum(log, index, index >= s.firstChecksummedIndex); err != nil {
			return disk.Damaged(s.path, "%v", err)
		}
		return nil
	})
}

// retryGet reads the entry at index again after ErrLogNotFound, this time with deletions locked
// out. This distinguishes a concurrent truncation from a gap in a damaged log.
func (s *Store) retryGet(index uint64, log *raft.Log) error {
	if _, _, inside, err := s.checkBounds(index); err != nil || !inside {
		return cmp.Or(err, raft.ErrLogNotFound)
	}
	s.dropLock.Lock()
	defer s.dropLock.Unlock()
	first, last, inside, err := s.checkBounds(index)
	if err != nil || !inside {
		return cmp.Or(err, raft.ErrLogNotFound)
	}
	err = s.db.GetLog(index, log)
	if errors.Is(err, raft.ErrLogNotFound) {
		return disk.Damaged(s.path, "entry %d is missing between %d and %d", index, first, last)
	}
	return err
}

// checkBounds returns the first and the last index of the log, and whether index is between them.
func (s *Store) checkBounds(index uint64) (first, last uint64, inside bool, err error) {
	if first, err = s.db.FirstIndex(); err != nil {
		return 0, 0, false, err
	}
	if last, err = s.db.LastIndex(); err != nil {
		return 0, 0, false, err
	}
	return first, last, first > 0 && first <= index && index <= last, nil
}

// StoreLogs appends entries. For the metasrv leader's own entries it may return before they are on
// the disk, see AwaitDurable.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	err, change := s.awaitPendingWrite(), s.isLeaderConfigChange(logs)
	if change && errors.Is(err, metasrv.ErrDiskFull) {
		err = nil // queue the membership change behind the blocked write
	}
	if err != nil {
		return err
	}
	if change || s.mayStoreInParallel(logs) {
		s.storeInParallel(logs)
		return nil // the term's first entry has already cleared the flags below
	}
	do := s.writeWithExtraTimeout
	if s.truncated.Load() {
		do = s.writeLargeRetryingIfFull // not marked as blocking: heartbeats must fail while it waits for space
	} else {
		defer s.markRaftBlocked()()
	}
	entries := withChecksums(logs)
	if err := do("a write", extraWriteTimeout(entries), func() error { return s.append(entries) }); err != nil {
		return err
	}
	s.resetExpected.Store(false)
	s.truncated.Store(false)
	return nil
}

// append writes entries to the DB, which syncs them.
func (s *Store) append(entries []*raft.Log) error {
	began := time.Now()
	err := s.db.StoreLogs(entries)
	if err == nil && s.onSync != nil {
		s.onSync(Write{First: entries[0].Index, Last: entries[len(entries)-1].Index, Began: began, Took: time.Since(began), Bytes: dataBytes(entries)})
	}
	return err
}

// StoreLog appends an entry.
func (s *Store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// isBenignError reports whether err is a normal result of a DB call: a missing entry or key, or a
// DB that was closed during shutdown.
func isBenignError(err error) bool {
	return errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, raftboltdb.ErrKeyNotFound) || errors.Is(err, berrors.ErrDatabaseNotOpen)
}
