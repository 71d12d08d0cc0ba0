package store

import (
	"context"
	"errors"
	"time"

	"modernc.org/sqlite"
	sqlitelib "modernc.org/sqlite/lib"

	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
)

const (
	// checksumPause follows each file that has got its checksums.
	checksumPause = 20 * time.Millisecond
	// checksumInterval is the pause between two searches for files without checksums.
	checksumInterval = 10 * time.Second
)

// isChecksumError reports whether err is SQLite's form of pagesums.ErrMismatch.
func isChecksumError(err error) bool {
	e, ok := errors.AsType[*sqlite.Error](err)
	return ok && e.Code() == sqlitelib.SQLITE_IOERR_DATA
}

// addChecksums computes the missing checksums of the replica's file. After a failure, such as on a
// full disk, the replica works without them until addChecksumsLoop succeeds.
func (r *Replica) addChecksums(ctx context.Context) {
	r.hasChecksums.Store(pagesums.Complete(ctx, r.path()) == nil)
}

// addChecksumsLoop gives checksums to the files of earlier releases, one at a time, until the store
// is closed.
func (s *Store) addChecksumsLoop() {
	for {
		for _, r := range s.Replicas() {
			if r.hasChecksums.Load() || r.DamageError() != nil || s.closed.Err() != nil {
				continue
			}
			if pagesums.IsComplete(r.path()) {
				r.hasChecksums.Store(true)
			} else if s.LastDiskError() == nil {
				r.addChecksumsInUse(s.closed)
				s.pause(checksumPause)
			}
		}
		if !s.pause(checksumInterval) {
			return
		}
	}
}

// addChecksumsInUse is addChecksums for a replica that may be dropped or replaced meanwhile.
func (r *Replica) addChecksumsInUse(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.lifetimeContext(), cancel)()
	_ = r.withFile(func(*sqliteFile) error { // it fails for a replica that is dropped or damaged
		r.addChecksums(ctx)
		return nil
	})
}

// pause waits for d, and reports whether the store is still open.
func (s *Store) pause(d time.Duration) bool {
	select {
	case <-s.closed.Done():
		return false
	case <-time.After(d):
		return true
	}
}
