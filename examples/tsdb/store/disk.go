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

// ErrNoWrites means that the disk of the data folder accepts no writes. It is full, read-only or
// broken.
var ErrNoWrites = errors.New("the disk takes no writes")

const (
	// diskCheckBytes is the size of the file that a check writes. With less free space, a disk
	// counts as full.
	diskCheckBytes = 1 << 20
	// diskCheckPause is the minimum time between two checks.
	diskCheckPause = time.Second
	diskCheckFile  = "disk-check" + tempSuffix
)

// disk tracks whether the disk of a data folder accepts writes. SQLite's errors don't tell the
// cause. So the disk is checked after a failed write, and then again until a check succeeds.
type disk struct {
	folder string
	logger *slog.Logger

	// checking is held during a check, which may take long.
	checking sync.Mutex
	checked  time.Time

	mu  sync.Mutex
	err error
}

// check writes a file and deletes it. If that fails, it returns ErrNoWrites with the reason. If the
// last check was less than diskCheckPause ago, check returns its result.
func (d *disk) check() error {
	d.checking.Lock()
	defer d.checking.Unlock()
	before := d.last()
	if time.Since(d.checked) < diskCheckPause {
		return before
	}
	err := tryDisk(d.folder)
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrNoWrites, err)
	}
	d.checked = time.Now()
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

// last returns the result of the last check.
func (d *disk) last() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err
}

// free returns the free space of the disk in bytes, or 0 if it is unknown.
func (d *disk) free() uint64 {
	usage, err := diskinfo.Usage(d.folder)
	if err != nil {
		return 0
	}
	return usage.Free
}

func tryDisk(folder string) error {
	path := filepath.Join(folder, diskCheckFile)
	err := writeSynced(path, make([]byte, diskCheckBytes))
	if removed := os.Remove(path); err == nil {
		err = removed
	}
	return err
}

// explain adds the reason to the error of a write if the disk accepts no writes.
func (d *disk) explain(err error) error {
	if !mayBeDisk(err) {
		return err
	}
	if reason := d.check(); reason != nil {
		return fmt.Errorf("%w (%w)", reason, err)
	}
	return err
}

// mayBeDisk reports whether SQLite could not access a file. Errors in the content of a file don't
// count.
func mayBeDisk(err error) bool {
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

// Disk returns ErrNoWrites with the reason while the disk of the data folder accepts no writes.
func (s *Store) Disk() error { return s.disk.last() }

// TryDisk is like Disk, but it writes to the disk to find out, at most once per second.
func (s *Store) TryDisk() error { return s.disk.check() }

// CheckDisk is like Disk, but it checks a failed disk again, at most once per second.
func (s *Store) CheckDisk() error {
	if s.disk.last() == nil {
		return nil
	}
	return s.disk.check()
}
