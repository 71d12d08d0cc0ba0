package store

import (
	"errors"
	"fmt"

	"modernc.org/sqlite"
	sqlitelib "modernc.org/sqlite/lib"

	"github.com/metasrv/metasrv/client/datanode"
)

// annotateError probes the disk if err may be an I/O error. It adds the probe's error to err, or
// else blames the replica's files.
func (f *folder) annotateError(err error) error {
	if !mayBeDiskError(err) {
		return err
	}
	if reason := f.ProbeDisk(); reason != nil {
		return fmt.Errorf("%w (%w)", reason, err)
	}
	return fmt.Errorf("%w: %w", datanode.ErrStorageFailed, err)
}

// mayBeDiskError reports whether err is an SQLite file access error, as opposed to corruption.
func mayBeDiskError(err error) bool {
	e, ok := errors.AsType[*sqlite.Error](err)
	if !ok || isChecksumError(err) {
		return false
	}
	switch e.Code() & 0xff {
	case sqlitelib.SQLITE_FULL, sqlitelib.SQLITE_IOERR, sqlitelib.SQLITE_READONLY, sqlitelib.SQLITE_CANTOPEN:
		return true
	}
	return false
}

// CheckFiles returns an error if a file of the replica was deleted. SQLite would go on writing it.
func (r *Replica) CheckFiles() error {
	r.fileMu.Lock()
	defer r.fileMu.Unlock()
	r.mu.Lock()
	hasWAL := r.file != nil && r.file.written.Load()
	r.mu.Unlock()
	if err := datanode.CheckFileExists(r.path()); err != nil || !hasWAL {
		return err
	}
	return datanode.CheckFileExists(r.path() + "-wal")
}

// LastDiskError returns the result of the last disk probe: a wrapped ErrDiskNotWritable, or nil. It
// does no I/O.
func (s *Store) LastDiskError() error { return s.folder.LastDiskError() }

// ProbeDisk probes the disk with a test write, at most once per second. It returns a wrapped
// ErrDiskNotWritable on failure.
func (s *Store) ProbeDisk() error { return s.folder.ProbeDisk() }

// ProbeDiskIfFailed probes a failed disk for recovery, at most once per second. If the last probe
// succeeded, it returns nil without I/O.
func (s *Store) ProbeDiskIfFailed() error {
	if s.folder.LastDiskError() == nil {
		return nil
	}
	return s.folder.ProbeDisk()
}
