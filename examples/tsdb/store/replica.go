package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"
	"modernc.org/sqlite"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// Replica is a copy of a region in an SQLite file. Its methods are safe for concurrent use.
type Replica struct {
	store  *Store
	region metasrv.RegionID
	id     metasrv.ReplicaID
	name   string
	// table is nil if the replica's file could not be loaded. It changes only under writeLock.
	table atomic.Pointer[table]
	// writeLock serializes write transactions. It also guards ages and cacheGeneration.
	writeLock *semaphore.Weighted
	ages      writeAgeTracker
	// cacheGeneration is part of the replica's keys in the chunkCache.
	cacheGeneration uint64
	// querySlots is a semaphore with a token for each running query.
	querySlots chan struct{}
	units      *client.ReplicaCounter
	// firstPinnedSeq is the first sequence number that PinLogFrom protects from log trimming, or 0.
	firstPinnedSeq atomic.Uint64
	// hasChecksums is true once each page of the file is known to have a checksum.
	hasChecksums atomic.Bool

	// fileMu is held while the file is opened or closed. Heartbeats need mu, so mu is never held
	// while the disk works.
	fileMu         sync.Mutex
	mu             sync.Mutex
	state          State
	rowsCountedAt  time.Time   // when state.Rows was last counted
	rowsSinceCount uint64      // rows written since the last count
	file           *sqliteFile // nil while closed
	activeOps      int
	damage         error
	// closing is true once the replica rejects new operations. Closing cancels lifetimeCtx, which
	// aborts running queries. drained is closed when the last operation finishes. cancelClose
	// resets all of these.
	closing        bool
	lifetimeCtx    context.Context
	cancelLifetime context.CancelFunc
	drained        chan struct{}
}

func newReplica(s *Store, region metasrv.RegionID, id metasrv.ReplicaID) *Replica {
	r := &Replica{
		store: s, region: region, id: id, name: fileName(region, id), drained: make(chan struct{}),
		units: s.units.Replica(region, id), querySlots: make(chan struct{}, maxRunningQueries), writeLock: semaphore.NewWeighted(1),
	}
	r.lifetimeCtx, r.cancelLifetime = context.WithCancel(context.Background())
	r.invalidateChunks()
	return r
}

// Region returns the id of the region.
func (r *Replica) Region() metasrv.RegionID { return r.region }

// ID returns the replica's id.
func (r *Replica) ID() metasrv.ReplicaID { return r.id }

// File returns the name of the file in the store's folder.
func (r *Replica) File() string { return r.name }

// Definition returns the request that created the replica, with the table's current name and
// schema. It returns nil if the replica is damaged. Callers must not change the result.
func (r *Replica) Definition() *tsdbpb.CreateRegionRequest {
	if t := r.table.Load(); t != nil {
		return t.definition
	}
	return nil
}

// State returns a copy of the replica's state.
func (r *Replica) State() State {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}

// DamageError returns ErrDamaged, ErrFormat or ErrDiskNotWritable with the reason, or nil if the
// replica is fine.
func (r *Replica) DamageError() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.damage
}

// Size returns the total size of the replica's files in bytes.
func (r *Replica) Size() uint64 {
	var sum uint64
	for _, suffix := range append([]string{""}, sqliteSuffixes...) {
		if info, err := os.Stat(r.path() + suffix); err == nil {
			sum += uint64(max(0, info.Size()))
		}
	}
	return sum
}

func (r *Replica) path() string { return filepath.Join(r.store.folder.Path(), r.name) }

// withFile calls fn with the replica's file, which stays open until fn returns. If fn returns a
// corruption error, the replica is marked as damaged.
func (r *Replica) withFile(fn func(*sqliteFile) error) error {
	f, err := r.acquireFile()
	if err != nil {
		return err
	}
	err = errors.Join(r.store.openFiles.touch(r), fn(f))
	if _, ok := errors.AsType[*sqlite.Error](err); ok && r.isClosing() { // see retire
		err = fmt.Errorf("region %s: %w: %s", r.region, ErrNotFound, err.Error())
	}
	if isCorruptionError(err) {
		r.markDamaged(err)
		err = r.DamageError()
	}
	err = r.store.folder.annotateError(err)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.activeOps--
	if r.activeOps == 0 && r.closing {
		close(r.drained)
	}
	return err
}

func (r *Replica) acquireFile() (*sqliteFile, error) {
	r.fileMu.Lock()
	defer r.fileMu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.closing:
		return nil, fmt.Errorf("region %s: %w", r.region, ErrNotFound)
	case r.damage != nil:
		return nil, r.damage
	}
	if r.file == nil {
		f, err := openFile(r.path(), false)
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", r.name, err)
		}
		r.file = f
	}
	r.activeOps++
	return r.file, nil
}

// closeFileIfIdle closes the file unless it is in use.
func (r *Replica) closeFileIfIdle() error {
	r.fileMu.Lock()
	defer r.fileMu.Unlock()
	f := r.takeFileIfIdle()
	if f == nil {
		return nil
	}
	if err := f.close(); err != nil {
		return fmt.Errorf("close %s: %w", r.name, err)
	}
	return nil
}

func (r *Replica) takeFileIfIdle() (f *sqliteFile) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.activeOps == 0 {
		r.store.openFiles.remove(r)
		f, r.file = r.file, nil
	}
	return f
}

// drainAndClose rejects new operations, cancels running queries, and closes the file once in-flight
// operations finish. It returns an error if ctx is done first.
func (r *Replica) drainAndClose(ctx context.Context) error {
	unused := r.rejectNewOperations()
	r.mu.Lock()
	r.cancelLifetime()
	r.mu.Unlock()
	select {
	case <-unused:
		return r.closeFileIfIdle()
	case <-ctx.Done():
		return fmt.Errorf("%s is still in use: %w", r.name, ctx.Err())
	}
}

// rejectNewOperations returns a channel that is closed when the last operation has finished.
func (r *Replica) rejectNewOperations() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closing && r.activeOps == 0 {
		close(r.drained)
	}
	r.closing = true
	return r.drained
}

// cancelClose undoes a failed drainAndClose, so that the replica accepts operations again.
func (r *Replica) cancelClose() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closing {
		return
	}
	r.closing = false
	r.lifetimeCtx, r.cancelLifetime = context.WithCancel(context.Background())
	select {
	case <-r.drained:
		r.drained = make(chan struct{})
	default: // drained is still open, so reuse it
	}
}

// lifetimeContext returns a context that is cancelled when the replica is dropped, replaced or
// closed.
func (r *Replica) lifetimeContext() context.Context {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lifetimeCtx
}

func (r *Replica) markDamaged(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.damage != nil {
		return
	}
	message := "replica is not served: restore all its files from a copy, or drop the replica"
	switch {
	case errors.Is(err, ErrFormat):
		message = "replica is not served: its file is of another version"
	case errors.Is(err, ErrDiskNotWritable):
		message = "replica is not served until the disk has space"
	case isChecksumError(err): // SQLite calls it an I/O error
		err = fmt.Errorf("%w: %w", ErrDamaged, pagesums.ErrMismatch)
	case !errors.Is(err, ErrDamaged):
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	r.damage = fmt.Errorf("region %s, file %s: %w", r.region, r.path(), err)
	r.store.logger.Error(message, "region_id", r.region, "replica_id", r.id, "file", r.path(), "error", err)
}

// checkSameDefinition returns ErrExists unless the replica is intact and was created with the
// definition d.
func (r *Replica) checkSameDefinition(d *tsdbpb.CreateRegionRequest) error {
	if err := r.DamageError(); err != nil {
		return fmt.Errorf("%w: %w", ErrExists, err)
	}
	if id := d.GetRoute().GetReplicaId(); uint64(r.id) != id {
		return fmt.Errorf("%w: region %s has replica %s here, not %d", ErrExists, r.region, r.id, id)
	}
	if !proto.Equal(withoutTableField(r.table.Load().storedDefinition()), withoutTableField(d)) {
		return fmt.Errorf("%w: replica %s of region %s was created with another definition", ErrExists, r.id, r.region)
	}
	return nil
}
