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

// walFiles is the file system through which raft-wal creates and opens its segment files.
type walFiles struct {
	types.VFS
	// onError is called if a segment can't be created. It is needed because raft-wal only logs such
	// errors during segment rotation.
	onError func(error)
}

// Create creates a segment and syncs the folder. If there is no space to preallocate the segment,
// it creates a sparse file.
func (f *walFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := f.create(dir, name, size)
	if err != nil && f.onError != nil {
		f.onError(err)
	}
	return file, err
}

func (f *walFiles) create(dir, name string, size uint64) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	file, err := f.VFS.Create(dir, name, size)
	if disk.NoSpace(err) {
		file, err = f.createSparse(dir, name, size)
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

// createSparse creates a sparse file of the given size.
func (f *walFiles) createSparse(dir, name string, size uint64) (types.WritableFile, error) {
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

// OpenWriter opens the active segment. It adds read-ahead, because raft-wal scans the whole segment
// when it opens the log.
func (f *walFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := f.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return &walReadAhead{WritableFile: file, enabled: true}, nil
}

// readAheadBytes is the number of bytes that are read ahead.
const readAheadBytes = 256 << 10

// walReadAhead buffers reads of a segment until the first write. raft-wal reads each frame header
// separately, so an unbuffered scan of many small entries takes a second.
type walReadAhead struct {
	types.WritableFile

	mu sync.Mutex
	// chunk is the read-ahead buffer. It starts at chunkOffset in the file.
	chunk       []byte
	chunkOffset int64
	// enabled is true until the first write, which disables read-ahead.
	enabled bool
}

// ReadAt implements io.ReaderAt.
func (r *walReadAhead) ReadAt(p []byte, at int64) (int, error) {
	if len(p) <= walFileHeaderBytes && r.readAhead(p, at) {
		return len(p), nil
	}
	return r.WritableFile.ReadAt(p, at)
}

// readAhead fills p from the read-ahead buffer, refilling the buffer if needed. It returns false if
// the caller must read the file directly.
func (r *walReadAhead) readAhead(p []byte, at int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.enabled {
		return false
	}
	if end := at + int64(len(p)); at < r.chunkOffset || end > r.chunkOffset+int64(len(r.chunk)) {
		if r.chunk == nil {
			r.chunk = make([]byte, readAheadBytes)
		}
		n, _ := r.WritableFile.ReadAt(r.chunk[:readAheadBytes], at) // on error, ReadAt falls back to a direct read
		r.chunk, r.chunkOffset = r.chunk[:n], at
		if n < len(p) {
			return false
		}
	}
	copy(p, r.chunk[at-r.chunkOffset:])
	return true
}

// WriteAt implements io.WriterAt.
func (r *walReadAhead) WriteAt(p []byte, at int64) (int, error) {
	r.mu.Lock()
	r.chunk, r.enabled = nil, false
	r.mu.Unlock()
	return r.WritableFile.WriteAt(p, at)
}
