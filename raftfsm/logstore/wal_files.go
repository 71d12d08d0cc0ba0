package logstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft-wal/types"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// walFiles creates and opens the segment files.
type walFiles struct {
	types.VFS
	// failed receives the error if a segment can't be created. raft-wal only logs this error when
	// the previous segment is full.
	failed func(error)
}

// Create creates a segment, and syncs the folder. If the disk has no space for a full segment, the
// file takes its space as it is written.
func (f *walFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := f.create(dir, name, size)
	if err != nil && f.failed != nil {
		f.failed(err)
	}
	return file, err
}

func (f *walFiles) create(dir, name string, size uint64) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	file, err := f.VFS.Create(dir, name, size)
	if disk.NoSpace(err) {
		file, err = f.createEmpty(dir, name, size)
	}
	if err == nil {
		if err = disk.SyncDir(dir); err == nil {
			return file, nil
		}
		err = errors.Join(err, file.Close())
	}
	if removed := os.Remove(path); !errors.Is(removed, fs.ErrNotExist) {
		err = errors.Join(err, removed)
	}
	return nil, err
}

// createEmpty creates a file that has a size but takes no space.
func (f *walFiles) createEmpty(dir, name string, size uint64) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(file.Truncate(int64(size)), file.Close()); err != nil {
		return nil, err
	}
	return f.OpenWriter(dir, name)
}

// OpenWriter opens the segment that entries are appended to. When raft-wal opens the log, it reads
// the whole segment.
func (f *walFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := f.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return &walReadAhead{WritableFile: file, fresh: true}, nil
}

// readStep is the number of bytes that are read ahead.
const readStep = 256 << 10

// walReadAhead reads a file in large steps until the first write. raft-wal reads the few bytes of
// each frame separately. Without walReadAhead, that takes a second for a segment of small entries.
type walReadAhead struct {
	types.WritableFile

	mu sync.Mutex
	// chunk has the bytes of the file that begin at from.
	chunk []byte
	from  int64
	// fresh is set until the first write.
	fresh bool
}

// ReadAt implements io.ReaderAt.
func (r *walReadAhead) ReadAt(p []byte, at int64) (int, error) {
	if len(p) <= walFileHead && r.readAhead(p, at) {
		return len(p), nil
	}
	return r.WritableFile.ReadAt(p, at)
}

// readAhead fills p from the chunk. It returns false if it can't.
func (r *walReadAhead) readAhead(p []byte, at int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.fresh {
		return false
	}
	if end := at + int64(len(p)); at < r.from || end > r.from+int64(len(r.chunk)) {
		if r.chunk == nil {
			r.chunk = make([]byte, readStep)
		}
		n, _ := r.WritableFile.ReadAt(r.chunk[:readStep], at) // the direct read returns the error
		r.chunk, r.from = r.chunk[:n], at
		if n < len(p) {
			return false
		}
	}
	copy(p, r.chunk[at-r.from:])
	return true
}

// WriteAt implements io.WriterAt.
func (r *walReadAhead) WriteAt(p []byte, at int64) (int, error) {
	r.mu.Lock()
	r.chunk, r.fresh = nil, false
	r.mu.Unlock()
	return r.WritableFile.WriteAt(p, at)
}
