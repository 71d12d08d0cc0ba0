package main

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/metasrv/metasrv/client/datanode/replicated"
)

// engine keeps all regions of a node in one database.
type engine struct {
	db        *pebble.DB
	garbage   garbage
	bulkSlots chan struct{}
	// damage is the first damage that was found, or nil.
	damage atomic.Pointer[error]
	// stop ends the goroutine in background.
	stop       context.CancelFunc
	background sync.WaitGroup
}

// The kit ignores a misspelt optional method, but the compiler checks these lines.
var (
	_ replicated.SplittableEngine = (*engine)(nil)
	_ replicated.ConcurrentEngine = (*engine)(nil)
	_ replicated.DamageChecker    = (*engine)(nil)
)

// diskUsage is replaced by tests.
var diskUsage = vfs.Default.GetDiskUsage

func openEngine(dir string) (*engine, error) {
	e := &engine{garbage: garbage{counters: map[keyspace]*atomic.Uint64{}}, bulkSlots: make(chan struct{}, 2)}
	options := &pebble.Options{
		FS:                          vfs.OnDiskFull(vfs.Default, func() { awaitSpace(dir) }),
		DisableWAL:                  true, // the kit's log has each write until Sync
		FormatMajorVersion:          pebble.FormatTableFormatV6,
		CacheSize:                   64 << 20, // it includes the memtables
		MemTableSize:                16 << 20,
		MemTableStopWritesThreshold: 4,
		L0CompactionThreshold:       8,
		L0StopWritesThreshold:       1000,
	}
	// One compaction may rewrite all of level 0, so that level gets a twentieth of a small disk.
	if disk, err := diskUsage(dir); err == nil {
		const fileBytes, minFiles, maxFiles = 2 << 20, 4, 500
		options.L0CompactionFileThreshold = int(min(max(disk.TotalBytes/20/fileBytes, minFiles), maxFiles))
	}
	// A file may overlap ten times its size in the next level, and a compaction rewrites that.
	options.TargetFileSizes[1] = 1 << 20
	options.TargetFileSizes[2] = 4 << 20
	// Otherwise a flush may have to read a damaged file, and Sync would never return.
	options.Experimental.DisableIngestAsFlushable = func() bool { return true }
	if err := e.openChecked(dir, options); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	e.stop = stop
	e.background.Go(func() { e.reclaimSpace(ctx) })
	return e, nil
}

// awaitSpace gives the kit time to free its reserve. Pebble then repeats the write, and ends the
// process if it can't extend its manifest.
func awaitSpace(dir string) {
	for began := time.Now(); time.Since(began) < 10*time.Second; time.Sleep(100 * time.Millisecond) {
		if disk, err := vfs.Default.GetDiskUsage(dir); err != nil || disk.AvailBytes > 1<<20 {
			return
		}
	}
}

func (e *engine) Open(info replicated.MachineInfo) (replicated.DiskMachine, error) {
	k := keyspace(info.Name)
	return machine{engine: e, dir: info.Dir, keyspace: k, garbageBytes: e.garbage.counter(k)}, nil
}

func (e *engine) Sync() error { return e.db.Flush() }

func (e *engine) Drop(name string) error {
	k := keyspace(name)
	defer e.garbage.drop(k)
	_ = e.deleteOwnFiles(k) // it is only faster than the compaction that follows
	return e.db.DeleteRange(k.position(), k.end(), pebble.NoSync)
}

func (e *engine) Close() error {
	e.stop()
	e.background.Wait()
	return e.db.Close()
}

// KeysAreIndependent allows splits and merges.
func (*engine) KeysAreIndependent() {}

// QueriesRunBesideApply lets reads overlap writes. A get sees all of a batch, or nothing of it.
func (*engine) QueriesRunBesideApply() {}

// size returns the bytes of a range in the files, or 0 after an error.
func (e *engine) size(start, end []byte) uint64 {
	size, _ := e.db.EstimateDiskUsage(start, end)
	return size
}

// keyspace is the part of the database for one machine: its log position, and then its rows.
type keyspace string

func (k keyspace) position() []byte      { return []byte(k) }
func (k keyspace) row(key string) []byte { return []byte(string(k) + ":" + key) }
func (k keyspace) end() []byte           { return []byte(k + ";") }
