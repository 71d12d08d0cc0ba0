package replicated

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
)

// checkpointWorkers is the number of replicas that save their states at a time.
const checkpointWorkers = 4

// sharedEngine is the Engine of a node.
type sharedEngine struct {
	Engine
	// set is the same as Engine.
	set *engineSet
	// syncing is held during a Sync. begun counts them, and succeeded is the last successful one.
	syncing   *semaphore.Weighted
	begun     atomic.Uint64
	succeeded uint64
	// After a failed fsync, the next one may succeed without the data. So failure stays, and
	// stopNode gets it.
	failure  error
	stopNode func(error)
}

func openSharedEngine(dataDir string, s *service) (*sharedEngine, error) {
	set, err := openEngineSet(dataDir, s.openEngine, s.logger)
	if err != nil {
		return nil, err
	}
	return &sharedEngine{Engine: set, set: set, syncing: semaphore.NewWeighted(1), stopNode: s.fail}, nil
}

// makeDir durably creates a folder, unless it exists.
func makeDir(dir string) error {
	if err := os.Mkdir(dir, 0o750); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	return datanode.SyncDir(filepath.Dir(dir))
}

// sync lets concurrent callers share a Sync that begins after their calls.
func (e *sharedEngine) sync() error { return e.syncAfter(0) }

// syncAfter is sync, but it first waits for further callers.
func (e *sharedEngine) syncAfter(delay time.Duration) error {
	needed := e.begun.Load() + 1
	time.Sleep(delay)
	_ = e.syncing.Acquire(context.Background(), 1) // it fails only with its context
	defer e.syncing.Release(1)
	if e.succeeded >= needed || e.failure != nil {
		return e.failure
	}
	number := e.begun.Add(1)
	if err := e.Sync(); err != nil {
		if err = fmt.Errorf("Engine.Sync: %w", err); !isOutOfSpace(err) {
			e.failure = err
			e.stopNode(err)
		}
		return err
	}
	e.succeeded = number
	return nil
}

// dropReplicas durably drops both machines of each replica.
func (e *sharedEngine) dropReplicas(ids []sharedlog.ID) error {
	for _, id := range ids {
		if err := errors.Join(e.Drop(machineName(id, firstSlot)), e.Drop(machineName(id, firstSlot.other()))); err != nil {
			return fmt.Errorf("Engine.Drop: %w", err)
		}
	}
	return e.sync()
}

// checkpoint makes the applied states of replicas durable, with one Sync.
func (s *storage) checkpoint(replicas ...*replica) error {
	var saves []func() error
	for _, r := range replicas {
		if err := r.syncOutcomes(); err != nil { // a gap can't be found again after the checkpoint
			return err
		}
		if r.applied().Seq > r.checkpointSeq.Load() {
			saves = append(saves, r.backend.(*diskBackend).beginCheckpoint())
		}
	}
	if len(saves) == 0 {
		return nil
	}
	if err := s.engine.sync(); err != nil {
		return err
	}
	var workers errgroup.Group
	workers.SetLimit(checkpointWorkers)
	for _, save := range saves {
		workers.Go(save)
	}
	return workers.Wait()
}
