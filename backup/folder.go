package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// folder keeps backups as files in a folder, which must exist.
type folder struct {
	Options
	dir string
}

func (f *folder) String() string { return f.dir }

// Save writes and verifies a temporary file, and then renames it. Each writer reuses one temporary
// name, so interrupted backups don't accumulate.
func (f *folder) Save(ctx context.Context, name Name, s snapshot.Snapshot, progress func()) (info Info, err error) {
	part := filepath.Join(f.dir, name.tempName(f.Writer))
	if err := os.Remove(part); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return info, f.explain(err)
	}
	if err := f.hasSpace(s.Size()); err != nil {
		return info, f.explain(err)
	}
	defer func() {
		if err != nil {
			err = f.explain(err)
			_ = os.Remove(part) // if this fails, the next backup removes the file
		}
	}()
	if err := write(ctx, part, s, progress); err != nil {
		return info, err
	}
	if info, err = f.check(ctx, part, name, progress); err != nil {
		return info, err
	}
	if err := os.Rename(part, filepath.Join(f.dir, name.String())); err != nil {
		return info, err
	}
	// Ignore "not supported" errors, because some network file systems can't sync directories.
	if err := disk.SyncDir(f.dir); err != nil && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return info, err
	}
	return info, nil
}

func (f *folder) hasSpace(needed int64) error {
	free, err := disk.FreeSpace(f.dir)
	if err != nil {
		return err
	}
	leave := f.MinFree
	if f.onDataDisk() {
		leave *= dataDiskFactor
	}
	if free < uint64(needed)+leave {
		return fmt.Errorf("%s has %d MiB of free space, but the backup needs %d MiB, and %d MiB must stay free: make space",
			f.dir, free>>20, needed>>20+1, leave>>20)
	}
	return nil
}

// dataDiskFactor multiplies MinFree if backups share a disk with the data folder. The margin keeps
// a backup from filling the disk to the point where the member refuses writes.
const dataDiskFactor = 4

// onDataDisk reports whether the backup folder and the member's data folder are on the same disk.
func (f *folder) onDataDisk() bool {
	same, err := disk.Same(f.dir, f.DataDir)
	return err == nil && same
}

// syncStep is the number of bytes written between fsyncs. A single large fsync would stall other
// writes to the same disk.
const syncStep = 8 << 20

func write(ctx context.Context, path string, s snapshot.Snapshot, progress func()) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	err = s.Write(interruptibleWriter{ctx, &syncingFile{File: file}, progress})
	return errors.Join(err, file.Sync(), file.Close())
}

// syncingFile is a file that is synced after each syncStep bytes.
type syncingFile struct {
	*os.File
	unsynced int
}

func (s *syncingFile) Write(p []byte) (int, error) {
	n, err := s.File.Write(p)
	if s.unsynced += n; err != nil || s.unsynced < syncStep {
		return n, err
	}
	s.unsynced = 0
	return n, s.Sync()
}

func (f *folder) check(ctx context.Context, path string, name Name, progress func()) (Info, error) {
	file, err := os.Open(path)
	if err != nil {
		return Info{}, err
	}
	defer func() { _ = file.Close() }() // read-only, so the error doesn't matter
	disk.DropCache(file)
	return checkSaved(interruptibleReader{ctx, file, progress}, name)
}

func (f *folder) List(context.Context) ([]File, error) {
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		return nil, f.explain(err)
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
	return sorted(files), nil
}

func (f *folder) Open(_ context.Context, name Name) (io.ReadCloser, error) {
	return os.Open(filepath.Join(f.dir, name.String()))
}

func (f *folder) Remove(_ context.Context, name Name) error {
	if err := os.Remove(filepath.Join(f.dir, name.String())); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// explain adds advice for the operator to an error.
func (f *folder) explain(err error) error {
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
