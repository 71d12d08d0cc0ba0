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

// addressSpace is the address space that is reserved for each file: 16 GB, or 1 MB in a process
// that has only 4 GB.
const addressSpace = 1 << (20 + 14*(strconv.IntSize/64))

// Options returns the options for a file that may become large.
func Options() *bbolt.Options {
	return &bbolt.Options{
		Timeout: openTimeout,
		// bbolt rebuilds the free list when it opens the file, so commits need not write it.
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
		// This is address space, not memory. To enlarge the mapping, bbolt waits for all open
		// transactions, and copies the pages of the current one to the heap. That can take half of
		// the time of a flush.
		InitialMmapSize: addressSpace,
	}
}

// Open checks a file and opens it. If the file has content, it must have the given buckets.
func Open(path string, buckets ...string) (*bbolt.DB, error) {
	if err := Check(path, buckets...); err != nil {
		return nil, err
	}
	db, err := bbolt.Open(path, 0o600, Options())
	return db, OpenError(path, err)
}

// OpenError explains why a file of the data folder can't be opened.
func OpenError(path string, err error) error {
	switch {
	case err == nil, errors.Is(err, disk.ErrDamaged):
		return err
	case errors.Is(err, berrors.ErrTimeout):
		return fmt.Errorf("%s is locked, because another metasrv process uses the data folder %s. Stop that process, or use another data folder", path, filepath.Dir(path))
	case errors.Is(err, berrors.ErrInvalid), errors.Is(err, berrors.ErrChecksum), errors.Is(err, berrors.ErrVersionMismatch):
		return disk.Damaged(path, "%v", err)
	case disk.SaysNoSpace(err):
		return fmt.Errorf("open %s: %w: %w", path, (*disk.Space)(nil).FullError(), err)
	}
	return fmt.Errorf("open %s: %w", path, err)
}
