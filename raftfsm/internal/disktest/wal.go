package disktest

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
)

// WALDisk watches the writes to the folder of a raft-wal log, and knows what a power cut may leave.
type WALDisk struct {
	t   *testing.T
	dir string
	// onCall receives, for each call to the disk, what a power cut during that call may leave.
	onCall func(WALCut)

	types.VFS
	mu    sync.Mutex
	files map[string]segmentState
}

// WALCut is what a power cut may leave of a log.
type WALCut struct {
	Call     string
	files    map[string]segmentState
	from, to File // the list of segments before and after the call
}

// segmentState is what a power cut may leave of a segment.
type segmentState struct {
	synced     []byte
	syncedSize int64
	writes     []segmentWrite // since the last sync
	size       int64
	mayVanish  bool // a power cut may remove the file
}

type segmentWrite struct {
	at   int64
	data []byte
}

// NewWALDisk returns a disk for the log in a folder, which may have segments already.
func NewWALDisk(t *testing.T, dir string, taken func(WALCut)) *WALDisk {
	d := &WALDisk{t: t, dir: dir, onCall: taken, files: map[string]segmentState{}}
	paths, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		content := ReadFile(t, path)
		d.files[filepath.Base(path)] = segmentState{synced: content.Data, syncedSize: content.Size, size: content.Size}
	}
	return d
}

// Watch puts the disk in front of the files of a log.
func (d *WALDisk) Watch(files types.VFS) types.VFS {
	d.VFS = files
	return d
}

// Now returns what a power cut between two writes to the log leaves. call names the moment.
func (d *WALDisk) Now(call string) WALCut {
	d.mu.Lock()
	defer d.mu.Unlock()
	list := d.list()
	return WALCut{call, maps.Clone(d.files), list, list}
}

// recordCall makes a call to the disk that changes a file. cut is what a power cut during the call
// leaves of the file, and after is the file after the call.
func (d *WALDisk) recordCall(what, name string, cut, after segmentState, call func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	list := d.list()
	files := maps.Clone(d.files)
	files[name] = cut
	d.onCall(WALCut{what + " " + name, files, list, list})
	if err := call(); err != nil {
		return err
	}
	d.files[name] = after
	return nil
}

func (d *WALDisk) list() File { return ReadFile(d.t, filepath.Join(d.dir, metadb.FileName)) }

// AroundMeta makes a write to the list of segments.
func (d *WALDisk) AroundMeta(write func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	cut := WALCut{Call: "list", files: maps.Clone(d.files), from: d.list()}
	err := write()
	cut.to = d.list()
	d.onCall(cut)
	return err
}

// Create implements types.VFS.
func (d *WALDisk) Create(dir, name string, size uint64) (file types.WritableFile, err error) {
	made := segmentState{size: int64(size), mayVanish: true}
	after := made
	after.mayVanish = false
	err = d.recordCall("create", name, made, after, func() error {
		file, err = d.VFS.Create(dir, name, size)
		return err
	})
	return &watchedFile{file, d, name}, err
}

// Delete implements types.VFS.
func (d *WALDisk) Delete(dir, name string) error {
	gone := d.files[name]
	gone.mayVanish = true
	err := d.recordCall("delete", name, gone, gone, func() error { return d.VFS.Delete(dir, name) })
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.files, name)
	return err
}

// OpenWriter implements types.VFS.
func (d *WALDisk) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := d.VFS.OpenWriter(dir, name)
	return &watchedFile{file, d, name}, err
}

type watchedFile struct {
	types.WritableFile
	disk *WALDisk
	name string
}

func (f *watchedFile) WriteAt(data []byte, at int64) (n int, err error) {
	file := f.disk.files[f.name]
	file.writes = append(slices.Clone(file.writes), segmentWrite{at, bytes.Clone(data)})
	file.size = max(file.size, at+int64(len(data)))
	return len(data), f.disk.recordCall("write", f.name, file, file, func() error {
		_, err := f.WritableFile.WriteAt(data, at)
		return err
	})
}

func (f *watchedFile) Sync() error {
	file := f.disk.files[f.name]
	after := segmentState{synced: file.content(func(int64) bool { return true }), syncedSize: file.size, size: file.size}
	return f.disk.recordCall("sync", f.name, file, after, f.WritableFile.Sync)
}

// content returns the content of a segment if only some sectors were written since the last sync.
func (f segmentState) content(written func(sector int64) bool) []byte {
	content := bytes.Clone(f.synced)
	for _, w := range f.writes {
		end := w.at + int64(len(w.data))
		if grow := end - int64(len(content)); grow > 0 {
			content = append(content, make([]byte, grow)...)
		}
		for at := w.at; at < end; {
			sector := at / sectorBytes
			next := min(end, (sector+1)*sectorBytes)
			if written(sector) {
				copy(content[at:next], w.data[at-w.at:])
			}
			at = next
		}
	}
	return content
}

// Write creates the files that a power cut may leave.
func (c WALCut) Write(t *testing.T, dir string, random *rand.Rand) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.Sorted(maps.Keys(c.files)) {
		f := c.files[name]
		if f.mayVanish && random.IntN(2) == 0 {
			continue
		}
		part := []int{0, 1, 2, 2, 7, 8}[random.IntN(6)] // eighths of the sectors
		content := f.content(func(int64) bool { return random.IntN(8) < part })
		size := f.size
		if random.IntN(4) == 0 {
			size = f.syncedSize
		}
		File{content[:min(int64(len(content)), size)], size}.Write(t, filepath.Join(dir, name))
	}
	list := c.from
	if !bytes.Equal(c.from.Data, c.to.Data) || c.from.Size != c.to.Size {
		list = PowerCut(random, c.from, c.to)
	}
	if list.Size > 0 {
		list.Write(t, filepath.Join(dir, metadb.FileName))
	}
}
