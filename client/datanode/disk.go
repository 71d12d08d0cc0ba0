package datanode

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/fsync"
)

const (
	// probeBytes is the size of the probe file. A disk with less free space counts as full.
	probeBytes = 1 << 20
	// reserveProbeBytes is its size on a full disk.
	reserveProbeBytes = 64 << 10
	probeFile         = "disk-check" + tempSuffix
)

// ProbeDisk writes a test file, at most once a second, and returns ErrDiskNotWritable if that
// fails. Call it after an I/O error. metasrv moves the regions away until the disk works again.
func (f *Folder) ProbeDisk() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.probedAt) < time.Second {
		return f.LastDiskError()
	}
	defer func() { f.probedAt = time.Now() }()
	return f.recordProbe(f.checkSpace())
}

// TestWrite implements DiskChecker. It overwrites one byte of the lock file.
func (f *Folder) TestWrite() error {
	_, err := f.lock.WriteAt([]byte{'\n'}, 0)
	return cmp.Or(err, f.lock.Sync(), f.checkPresent())
}

// CheckFiles implements DiskChecker for the folder as a whole.
func (f *Folder) CheckFiles(metasrv.RegionID) error {
	if err := f.checkPresent(); err != nil {
		return f.recordProbe(err)
	}
	return nil
}

// checkPresent returns an error if the path doesn't lead to the locked folder. Writes to its open
// files would still succeed.
func (f *Folder) checkPresent() error {
	switch info, err := os.Stat(f.lock.Name()); {
	case errors.Is(err, fs.ErrNotExist), err == nil && !os.SameFile(info, f.lockInfo):
		return fmt.Errorf("%w: the data folder %s or its file %s was deleted, replaced or unmounted (mount it again, or restart the node)",
			ErrDiskNotWritable, f.path, lockFile)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrDiskNotWritable, err)
	}
	return nil
}

// CheckFileExists returns ErrStorageFailed if there is no file at path.
func CheckFileExists(path string) error {
	// After a stat, Linux would update the inode with each write, which makes syncs slower.
	if err := syscall.Access(path, syscall.F_OK); err != nil {
		return fmt.Errorf("%w: %w", ErrStorageFailed, &fs.PathError{Op: "access", Path: path, Err: err})
	}
	return nil
}

// recordProbe makes err the LastDiskError, and returns it.
func (f *Folder) recordProbe(err error) error {
	before := f.LastDiskError()
	f.diskErr.Store(&err)
	switch {
	case before == nil && err != nil:
		f.logger.Error("the data folder takes no writes; metasrv has other datanodes serve its regions until it does", "data_dir", f.path, "error", err)
	case before != nil && err == nil:
		f.logger.Info("the data folder takes writes again", "data_dir", f.path)
	}
	return err
}

// LastDiskError returns the result of the last ProbeDisk.
func (f *Folder) LastDiskError() error {
	if err := f.diskErr.Load(); err != nil {
		return *err
	}
	return nil
}

func (f *Folder) writeProbeFile(size int) error {
	path := filepath.Join(f.path, probeFile)
	if err := cmp.Or(writeSynced(path, make([]byte, size)), os.Remove(path)); err != nil {
		return fmt.Errorf("%w: %w", ErrDiskNotWritable, err)
	}
	return nil
}

// DiskUsage describes a file system, in bytes.
type DiskUsage struct{ Total, Used, Free uint64 }

// DiskUsage returns the usage of the folder's file system, or zeros if it is unknown.
func (f *Folder) DiskUsage() DiskUsage { return diskUsageOf(f.path) }

func diskUsageOf(path string) DiskUsage {
	var s syscall.Statfs_t
	if syscall.Statfs(path, &s) != nil {
		return DiskUsage{}
	}
	size := uint64(s.Bsize)
	return DiskUsage{Total: s.Blocks * size, Used: (s.Blocks - s.Bfree) * size, Free: s.Bavail * size}
}

// WriteFile replaces a file atomically and durably. Calls for one path must not overlap.
func WriteFile(path string, data []byte) error {
	if err := writeSynced(path+tempSuffix, data); err != nil {
		return err
	}
	if err := os.Rename(path+tempSuffix, path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

func writeSynced(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Sync(), file.Close())
}

// SyncDir makes the creations, renames and deletions in a folder durable.
func SyncDir(path string) error { return fsync.Dir(path) }
