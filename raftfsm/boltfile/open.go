package boltfile

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// openTimeout limits the wait for a file that another process has locked.
const openTimeout = time.Second

// initialMmapSize is the virtual address space that is reserved for each file: 16 GB, or 1 MB on
// 32-bit platforms.
const initialMmapSize = 1 << (20 + 14*(strconv.IntSize/64))

// Options returns the bbolt options for a file that may become large.
func Options() *bbolt.Options {
	return &bbolt.Options{
		Timeout: openTimeout,
		// bbolt rebuilds the free list when it opens the file, so commits need not write it.
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
		// Map a large address range up front, because remapping a growing file can double the time
		// of a flush. To remap, bbolt waits for all open transactions and copies the current
		// transaction's pages to the heap. The mapping itself uses no memory.
		InitialMmapSize: initialMmapSize,
	}
}

// Open validates the bbolt file at path and opens it. A file with content must contain the given
// buckets.
func Open(path string, buckets ...string) (*bbolt.DB, error) {
	if err := Check(path, buckets...); err != nil {
		return nil, err
	}
	db, err := bbolt.Open(path, 0o600, Options())
	return db, OpenError(path, err)
}

// OpenError converts err, the error from opening the file at path, into an error that explains the
// cause to an operator.
func OpenError(path string, err error) error {
	switch {
	case err == nil, errors.Is(err, disk.ErrDamaged):
		return err
	case errors.Is(err, berrors.ErrTimeout):
		return fmt.Errorf("%s is locked, because another metasrv process uses the data folder %s. Stop that process, or use another data folder", path, filepath.Dir(path))
	case errors.Is(err, berrors.ErrInvalid), errors.Is(err, berrors.ErrChecksum), errors.Is(err, berrors.ErrVersionMismatch):
		return disk.Damaged(path, "%v", err)
	case disk.HasNoSpaceMessage(err):
		return fmt.Errorf("open %s: %w: %w", path, (*disk.Space)(nil).FullError(), err)
	}
	return fmt.Errorf("open %s: %w", path, err)
}
