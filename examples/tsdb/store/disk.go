package store

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	diskinfo "github.com/shirou/gopsutil/v4/disk"
	"modernc.org/sqlite"
	sqlitelib "modernc.org/sqlite/lib"
)

// ErrDiskNotWritable means that the disk of the data folder accepts no writes. It is full,
// read-only or broken.
var ErrDiskNotWritable = errors.New("the disk takes no writes")

const (
	// diskCheckBytes is the size of the probe file. A disk with less free space counts as full.
	diskCheckBytes = 1 << 20
	// diskCheckInterval is the minimum interval between disk probes.
	diskCheckInterval = time.Second
	diskCheckFile     = "disk-check" + tempSuffix
)

// diskMonitor tracks whether the data folder is writable. SQLite's errors don't show whether the
// whole disk has failed, so the monitor writes a test file after each I/O error. It repeats this
// probe until the disk recovers.
type diskMonitor struct {
	folder string
	logger *slog.Logger

	// checkMu serializes probes. It is separate from mu, because a probe can be slow.
	checkMu   sync.Mutex
	checkedAt time.Time

	mu  sync.Mutex
	err error
}

// check probes the disk by writing and deleting a file, and returns a wrapped ErrDiskNotWritable on
// failure. The result is cached for diskCheckInterval.
func (d *diskMonitor) check() error {
	d.checkMu.Lock()
	defer d.checkMu.Unlock()
	before := d.lastError()
	if time.Since(d.checkedAt) < diskCheckInterval {
		return before
	}
	err := probeDisk(d.folder)
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrDiskNotWritable, err)
	}
	d.checkedAt = time.Now()
	d.mu.Lock()
	d.err = err
	d.mu.Unlock()
	switch {
	case before == nil && err != nil:
		d.logger.Error("the data folder takes no writes; metasrv has other datanodes serve its regions until it does", "data_dir", d.folder, "error", err)
	case before != nil && err == nil:
		d.logger.Info("the data folder takes writes again", "data_dir", d.folder)
	}
	return err
}

// lastError returns the result of the last check.
func (d *diskMonitor) lastError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err
}

// freeBytes returns the free space of the disk in bytes, or 0 if it is unknown.
func (d *diskMonitor) freeBytes() uint64 {
	usage, err := diskinfo.Usage(d.folder)
	if err != nil {
		return 0
	}
	return usage.Free
}

func probeDisk(folder string) error {
	path := filepath.Join(folder, diskCheckFile)
	err := writeSynced(path, make([]byte, diskCheckBytes))
	if removed := os.Remove(path); err == nil {
		err = removed
	}
	return err
}

// annotateError probes the disk if err may be an I/O error. If the probe fails, it adds the probe's
// error to err.
func (d *diskMonitor) annotateError(err error) error {
	if !mayBeDiskError(err) {
		return err
	}
	if reason := d.check(); reason != nil {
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
func (s *Store) LastDiskError() error { return s.disk.lastError() }

// ProbeDisk probes the disk with a test write, at most once per second. It returns a wrapped
// ErrDiskNotWritable on failure.
func (s *Store) ProbeDisk() error { return s.disk.check() }

// ProbeDiskIfFailed probes a failed disk for recovery, at most once per second. If the last probe
// succeeded, it returns nil without I/O.
func (s *Store) ProbeDiskIfFailed() error {
	if s.disk.lastError() == nil {
		return nil
	}
	return s.disk.check()
}
