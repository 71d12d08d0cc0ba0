package outcomes

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// maxBuilds is the number of builds whose names a Journal keeps.
const maxBuilds = 32

// Config configures a Journal. All fields are required.
type Config struct {
	Path string
	// MinRewriteBytes is how much the file grows between two rewrites, at least.
	MinRewriteBytes int64
	// Exists reports whether the node still has a replica. The Journal forgets the others.
	Exists func(sharedlog.ID) bool
	Logger *slog.Logger
}

// Journal appends the changes of all histories to one file. It is safe for concurrent use.
type Journal struct {
	cfg Config
	// syncMu is held to sync or replace the file. It guards syncedWrites.
	syncMu       sync.Mutex
	syncedWrites uint64

	// fileMu guards the fields below. It is locked after syncMu.
	fileMu sync.Mutex
	// file is nil until the first rewrite, and after a failure.
	file *os.File
	// The file has size bytes now, and had rewrittenSize after its last rewrite.
	size, rewrittenSize int64
	// writes counts the successful writes.
	writes uint64

	// mu guards the fields below. It is locked after all other locks, and never during I/O.
	mu        sync.Mutex
	histories map[sharedlog.ID]*History
	unsaved   []*History
	// builds has the newest name last. The file lacks the last unsavedBuilds of them.
	builds        []string
	unsavedBuilds int
}

// Open reads the file, and writes nothing. The records from a damaged one on are lost.
func Open(cfg Config) (*Journal, error) {
	j := &Journal{cfg: cfg, histories: map[sharedlog.ID]*History{}}
	data, err := os.ReadFile(cfg.Path)
	if errors.Is(err, fs.ErrPermission) {
		return nil, err
	}
	if errors.Is(err, fs.ErrNotExist) {
		return j, nil
	}
	if err := cmp.Or(err, decodeRecords(data, j.load)); err != nil {
		cfg.Logger.Warn("the last outcomes of writes were not recorded completely", "file", cfg.Path, "error", err)
	}
	return j, nil
}

func (j *Journal) load(record *datanodepb.OutcomeRecord) {
	if record.GetBuild() != "" {
		j.AddBuild(record.GetBuild())
		return
	}
	j.History(sharedlog.ID{Region: metasrv.RegionID(record.GetRegionId()), Replica: metasrv.ReplicaID(record.GetReplicaId())}).load(record)
}

// History returns the history of a replica. It is empty at first.
func (j *Journal) History(id sharedlog.ID) *History {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.histories[id] == nil {
		j.histories[id] = &History{journal: j, id: id}
	}
	return j.histories[id]
}

func (j *Journal) noteUnsaved(h *History) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.unsaved = append(j.unsaved, h)
}

// BuildID returns the number that stands for the name of a build in log entries. It is never 0.
func BuildID(name string) uint32 { return cmp.Or(crc32.Checksum([]byte(name), castagnoli), 1) }

// AddBuild records the name of a build.
func (j *Journal) AddBuild(name string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if name == "" || slices.Contains(j.builds, name) {
		return
	}
	j.builds = append(j.builds[max(0, len(j.builds)+1-maxBuilds):], name)
	j.unsavedBuilds = min(j.unsavedBuilds+1, len(j.builds))
}

// BuildName returns the name of the build with the given BuildID, or "".
func (j *Journal) BuildName(id uint32) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	if i := slices.IndexFunc(j.builds, func(name string) bool { return BuildID(name) == id }); i >= 0 {
		return j.builds[i]
	}
	return ""
}

// takeRecords encodes everything, or only what the file lacks.
func (j *Journal) takeRecords(all bool) (data []byte) {
	j.mu.Lock()
	histories := j.unsaved
	builds := j.builds[len(j.builds)-j.unsavedBuilds:]
	if all {
		histories = slices.Collect(maps.Values(j.histories))
		builds = j.builds
	}
	j.unsaved = nil
	j.unsavedBuilds = 0
	j.mu.Unlock()
	for _, name := range builds {
		data = appendRecord(data, &datanodepb.OutcomeRecord{Build: name})
	}
	for _, h := range histories {
		data = appendRecord(data, h.takeRecord(all))
	}
	return data
}

// Write appends all changes to the file, so that they outlast the process. It leaves a file that
// has failed to the next Sync.
func (j *Journal) Write() {
	j.fileMu.Lock()
	defer j.fileMu.Unlock()
	j.write()
}

func (j *Journal) write() {
	if j.file == nil {
		return
	}
	data := j.takeRecords(false)
	if len(data) == 0 {
		return
	}
	if _, err := j.file.Write(data); err != nil {
		j.discardFile()
		return
	}
	j.size += int64(len(data))
	j.writes++
}

// discardFile makes the next Sync write a new file. j.fileMu is held.
func (j *Journal) discardFile() {
	if j.file != nil {
		_ = j.file.Close() // its content is written again
		j.file = nil
	}
}

// Sync makes all changes durable. Concurrent calls share a sync of the file.
func (j *Journal) Sync() error {
	j.fileMu.Lock()
	j.write()
	needed := j.writes
	usable := j.file != nil
	j.fileMu.Unlock()

	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	if usable && j.syncedWrites >= needed {
		return nil
	}
	j.fileMu.Lock()
	j.write()
	file := j.file
	writes := j.writes
	j.fileMu.Unlock()
	if file == nil || file.Sync() != nil { // after a failed sync, the next one may succeed without the data
		return j.rewrite()
	}
	j.syncedWrites = writes
	return nil
}

// Maintain is like Sync, but rewrites a file that has grown enough, or was deleted.
func (j *Journal) Maintain() error {
	j.fileMu.Lock()
	grown := j.size-j.rewrittenSize > max(j.cfg.MinRewriteBytes, j.rewrittenSize)
	j.fileMu.Unlock()
	if !grown && datanode.CheckFileExists(j.cfg.Path) == nil {
		return j.Sync()
	}
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	return j.rewrite()
}

// rewrite replaces the file by one with a record for each replica. j.syncMu is held.
func (j *Journal) rewrite() (err error) {
	j.forgetDropped()
	j.fileMu.Lock()
	defer j.fileMu.Unlock()
	j.discardFile()
	data := j.takeRecords(true)
	if err = datanode.WriteFile(j.cfg.Path, data); err == nil {
		j.file, err = os.OpenFile(j.cfg.Path, os.O_WRONLY|os.O_APPEND, 0)
	}
	if err != nil {
		return fmt.Errorf("%w: record the outcomes of writes: %w", datanode.ErrStorageFailed, err)
	}
	j.size = int64(len(data))
	j.rewrittenSize = int64(len(data))
	j.syncedWrites = j.writes
	return nil
}

func (j *Journal) forgetDropped() {
	j.mu.Lock()
	defer j.mu.Unlock()
	maps.DeleteFunc(j.histories, func(id sharedlog.ID, _ *History) bool { return !j.cfg.Exists(id) })
}

// Close syncs and closes the file.
func (j *Journal) Close() {
	if err := j.Sync(); err != nil { // the next start goes on as after a power failure
		j.cfg.Logger.Warn("the last outcomes of writes were not recorded", "error", err)
	}
	j.fileMu.Lock()
	defer j.fileMu.Unlock()
	j.discardFile()
}
