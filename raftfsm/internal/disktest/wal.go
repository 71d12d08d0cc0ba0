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

// WALDisk intercepts the file operations of a raft-wal log and tracks unsynced writes, to simulate
// power cuts.
type WALDisk struct {
	t   *testing.T
	dir string
	// onCall is called for each disk operation. It receives the synced and unsynced data at that
	// moment, from which a test can simulate a power cut.
	onCall func(WALCrashState)

	types.VFS
	mu    sync.Mutex
	files map[string]segmentState
}

// WALCrashState holds the synced and unsynced data of a log at the moment of a simulated power cut.
type WALCrashState struct {
	Call                  string
	files                 map[string]segmentState
	metaBefore, metaAfter File // the list of segments before and after the call
}

// segmentState holds the synced content and the unsynced writes of one segment file.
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

// NewWALDisk returns a WALDisk for the log in dir, which may already contain segments.
func NewWALDisk(t *testing.T, dir string, onCall func(WALCrashState)) *WALDisk {
	d := &WALDisk{t: t, dir: dir, onCall: onCall, files: map[string]segmentState{}}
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

// WrapVFS returns a VFS that records each operation and forwards it to files.
func (d *WALDisk) WrapVFS(files types.VFS) types.VFS {
	d.VFS = files
	return d
}

// CaptureCrashState captures the log's files for a simulated power cut between two operations. call
// is a label for the result.
func (d *WALDisk) CaptureCrashState(call string) WALCrashState {
	d.mu.Lock()
	defer d.mu.Unlock()
	list := d.readMetaFile()
	return WALCrashState{call, maps.Clone(d.files), list, list}
}

// recordCall runs call, an operation on the named segment file, and reports it to onCall. The two
// segmentState arguments describe the segment during and after the operation.
func (d *WALDisk) recordCall(operation, name string, during, after segmentState, call func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	list := d.readMetaFile()
	files := maps.Clone(d.files)
	files[name] = during
	d.onCall(WALCrashState{operation + " " + name, files, list, list})
	if err := call(); err != nil {
		return err
	}
	d.files[name] = after
	return nil
}

func (d *WALDisk) readMetaFile() File { return ReadFile(d.t, filepath.Join(d.dir, metadb.FileName)) }

// WrapMetaWrite runs write, which updates the segment metadata file, and reports it as a possible
// point of a power cut.
func (d *WALDisk) WrapMetaWrite(write func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	cut := WALCrashState{Call: "list", files: maps.Clone(d.files), metaBefore: d.readMetaFile()}
	err := write()
	cut.metaAfter = d.readMetaFile()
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
	return &recordingFile{file, d, name}, err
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
	return &recordingFile{file, d, name}, err
}

type recordingFile struct {
	types.WritableFile
	disk *WALDisk
	name string
}

func (f *recordingFile) WriteAt(data []byte, at int64) (n int, err error) {
	file := f.disk.files[f.name]
	file.writes = append(slices.Clone(file.writes), segmentWrite{at, bytes.Clone(data)})
	file.size = max(file.size, at+int64(len(data)))
	return len(data), f.disk.recordCall("write", f.name, file, file, func() error {
		_, err := f.WritableFile.WriteAt(data, at)
		return err
	})
}

func (f *recordingFile) Sync() error {
	file := f.disk.files[f.name]
	after := segmentState{synced: file.content(func(int64) bool { return true }), syncedSize: file.size, size: file.size}
	return f.disk.recordCall("sync", f.name, file, after, f.WritableFile.Sync)
}

// content returns the segment's content after a power cut. The callback reports whether an unsynced
// sector has reached the disk.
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

// Write creates the log's files in dir as a power cut could leave them, dropping unsynced data at
// random.
func (c WALCrashState) Write(t *testing.T, dir string, random *rand.Rand) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.Sorted(maps.Keys(c.files)) {
		f := c.files[name]
		if f.mayVanish && random.IntN(2) == 0 {
			continue
		}
		part := []int{0, 1, 2, 2, 7, 8}[random.IntN(6)] // probability, in eighths, that a sector was written
		content := f.content(func(int64) bool { return random.IntN(8) < part })
		size := f.size
		if random.IntN(4) == 0 {
			size = f.syncedSize
		}
		File{content[:min(int64(len(content)), size)], size}.Write(t, filepath.Join(dir, name))
	}
	list := c.metaBefore
	if !bytes.Equal(c.metaBefore.Data, c.metaAfter.Data) || c.metaBefore.Size != c.metaAfter.Size {
		list = SimulatePowerCut(random, c.metaBefore, c.metaAfter)
	}
	if list.Size > 0 {
		list.Write(t, filepath.Join(dir, metadb.FileName))
	}
}
