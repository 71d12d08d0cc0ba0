package store

import (
	"errors"
	"fmt"

	"modernc.org/sqlite"
	sqlitelib "modernc.org/sqlite/lib"
)

// annotateError probes the disk if err may be an I/O error. If the probe fails, it adds the probe's
// error to err.
func (f *folder) annotateError(err error) error {
	if !mayBeDiskError(err) {
		return err
	}
	if reason := f.ProbeDisk(); reason != nil {
		return fmt.Errorf("%w (%w)", reason, err)
	}
	return err
}

// mayBeDiskError reports whether err is an SQLite file access error, as opposed to corruption.
func mayBeDiskError(err error) bool {
	e, ok := errors.AsType[*sqlite.Error](err)
	if !ok {
		return false
	}
	switch e.Code() & 0xff {
	case sqlitelib.SQLITE_FULL, sqlitelib.SQLITE_IOERR, sqlitelib.SQLITE_READONLY, sqlitelib.SQLITE_CANTOPEN:
		return true
	}
	return false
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
