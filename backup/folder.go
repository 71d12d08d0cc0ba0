package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// folderStore keeps backups as files in a folder, which must exist.
type folderStore struct {
	Options
	dir string
}

func (f *folderStore) String() string { return f.dir }

// Save writes and verifies a temporary file, and then renames it. Each writer reuses one temporary
// name, so interrupted backups don't accumulate.
func (f *folderStore) Save(ctx context.Context, name Name, s snapshot.Snapshot, progress func()) (info Info, err error) {
	part := filepath.Join(f.dir, name.tempName(f.Writer))
	if err := os.Remove(part); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return info, f.annotateError(err)
	}
	if err := f.checkFreeSpace(s.Size()); err != nil {
		return info, f.annotateError(err)
	}
	defer func() {
		if err != nil {
			err = f.annotateError(err)
			_ = os.Remove(part) // if this fails, the next backup removes the file
		}
	}()
	if err := writeSnapshotFile(ctx, part, s, progress); err != nil {
		return info, err
	}
	if info, err = f.verifyFile(ctx, part, name, progress); err != nil {
		return info, err
	}
	if err := os.Rename(part, filepath.Join(f.dir, name.String())); err != nil {
		return info, err
	}
	return info, syncFolder(f.dir)
}

func (f *folderStore) checkFreeSpace(needed int64) error {
	free, err := disk.FreeSpace(f.dir)
	if err != nil {
		return err
	}
	leave := f.MinFree
	if f.onDataDisk() {
		leave *= sharedDiskMinFreeFactor
	}
	if free < uint64(needed)+leave {
		return fmt.Errorf("%s has %d MiB of free space, but the backup needs %d MiB, and %d MiB must stay free: make space",
			f.dir, free>>20, needed>>20+1, leave>>20)
	}
	return nil
}

// sharedDiskMinFreeFactor multiplies MinFree if backups share a disk with the data folder. The
// margin keeps a backup from filling the disk to the point where the member refuses writes.
const sharedDiskMinFreeFactor = 4

// onDataDisk reports whether the backup folder and the member's data folder are on the same disk.
func (f *folderStore) onDataDisk() bool {
	same, err := disk.SameFileSystem(f.dir, f.DataDir)
	return err == nil && same
}

// bytesPerSync is the number of bytes written between fsyncs. A single large fsync would stall
// other writes to the same disk.
const bytesPerSync = 8 << 20

func writeSnapshotFile(ctx context.Context, path string, s snapshot.Snapshot, progress func()) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	err = s.Write(interruptibleWriter{ctx, &syncingFile{File: file}, progress})
	return errors.Join(err, file.Sync(), file.Close())
}

// syncingFile is a file that is synced after each bytesPerSync bytes.
type syncingFile struct {
	*os.File
	unsynced int
}

func (s *syncingFile) Write(p []byte) (int, error) {
	n, err := s.File.Write(p)
	if s.unsynced += n; err != nil || s.unsynced < bytesPerSync {
		return n, err
	}
	s.unsynced = 0
	return n, s.Sync()
}

func (f *folderStore) verifyFile(ctx context.Context, path string, name Name, progress func()) (Info, error) {
	file, err := os.Open(path)
	if err != nil {
		return Info{}, err
	}
	defer func() { _ = file.Close() }() // read-only, so the error doesn't matter
	disk.DropCache(file)
	return verifySavedBackup(interruptibleReader{ctx, file, progress}, name)
}

func (f *folderStore) List(context.Context) ([]File, error) {
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		return nil, f.annotateError(err)
	}
	var files []File
	for _, e := range entries {
		name, is := ParseName(e.Name())
		if !is || !e.Type().IsRegular() {
			continue
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // another member has removed it meanwhile
		}
		if err != nil {
			return nil, err
		}
		files = append(files, File{name, info.Size()})
	}
	return sortByTime(files), nil
}

func (f *folderStore) Open(_ context.Context, name Name) (io.ReadCloser, error) {
	return os.Open(filepath.Join(f.dir, name.String()))
}

func (f *folderStore) Remove(_ context.Context, name Name) error {
	if err := os.Remove(filepath.Join(f.dir, name.String())); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// annotateError adds advice for the operator to an error.
func (f *folderStore) annotateError(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: mount the volume of %s, or create this folder", err, f.dir)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: let the user of this process write to %s", err, f.dir)
	case disk.NoSpace(err):
		return fmt.Errorf("%w: make space in %s", err, f.dir)
	}
	return err
}
