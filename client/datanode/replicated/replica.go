package replicated

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// batchBytes is the size at which a read of the log stops.
const batchBytes = 1 << 20

var errClosed = metasrv.ErrNotReady.With("the replica is closed")

// backend keeps the state of one replica in a StateMachine or in an Engine.
type backend interface {
	// create saves an empty state, and load opens the saved one. They run before all other calls.
	// If the program can't use the state, load returns the header and a blockage.
	create() error
	load() (*datanodepb.SnapshotHeader, error)
	// The caller of apply, keepPosition and close has the replica's turn and its lock.
	apply(Batch) error
	// keepPosition makes sure that a restart goes on after the given entry at the latest, although
	// the last batch but one has named a later one.
	keepPosition(datanode.Position) error
	close() error
	// afterApply returns work for which the turn must be kept, or nil. The caller has the turn.
	afterApply(entries []*datanodepb.Entry) func()

	// The other methods lock by themselves.
	query(Read) ([]byte, error)
	scan(start, end string, yield func(key string, value []byte) bool) error
	scanned() scannedState
	size() uint64
	// snapshotBytes estimates what the state takes on the disk of a peer.
	snapshotBytes() int64
	// checkpoint makes the applied state durable.
	checkpoint() error
	// writeSnapshot writes a snapshot for a peer, and returns its last entry.
	writeSnapshot(w io.Writer) (seq uint64, err error)
	// readSnapshot receives a snapshot beside the current state, and then calls install.
	readSnapshot(from io.Reader, install installer) error
	// saveState saves the state for an operator, in dir or as rows, and returns its last entry.
	saveState(dir string, saveRow func(key string, value []byte) error) (seq uint64, err error)
	// copySources does what it can of a split or merge while the sources take writes. completeCopy
	// does the rest, and saves the state. Both may advance the ends of sources.
	copySources(ctx context.Context, sources []source, keep func(key string) bool) error
	completeCopy(ctx context.Context, sources []source, keep func(key string) bool) error
	completesCheaply(sources []source) bool
	endCopy()
}

// installer may call replace, with the turn, to make the snapshot up to end the replica's state.
// replace returns a blockage as backend.load does.
type installer func(end datanode.Position, replace func() error) error

// replica implements datanode.Replica with a log, and a state that has only committed entries.
type replica struct {
	s       *service
	info    datanode.ReplicaInfo
	logger  *slog.Logger
	log     *sharedlog.Log
	backend backend
	// ctx ends when the replica is damaged or closed.
	ctx  context.Context
	stop context.CancelCauseFunc
	// table is the newest definition.
	table atomic.Pointer[metasrvpb.Table]

	// turn is held to change the state or its file, and to keep the state unchanged for long. mu is
	// then held for the change itself, so that queries can run during a snapshot.
	turn     *semaphore.Weighted
	mu       sync.RWMutex
	progress progress
	// applying is held by the one caller that applies entries, or waits to do so. The order of the
	// locks is applying, queries, turn and mu.
	applying *semaphore.Weighted
	queries  queryGate
	// current is a copy of progress that needs no lock.
	current atomic.Pointer[frozenProgress]
	// checkpointSeq is the last entry of the durable state.
	checkpointSeq atomic.Uint64
	retention     retention
	saves         saveStatus
	// preparedBytes is the size of the prepared snapshot in the replica's log, or 0.
	preparedBytes atomic.Int64

	// tailMu keeps entries from becoming committed while they are replaced. matchedEpoch is the
	// last epoch whose leader is known to have the whole local log.
	tailMu       sync.Mutex
	committed    atomic.Uint64
	matchedEpoch uint64

	// blocked is nil unless the program can't go on with the log.
	blocked atomic.Pointer[blockage]
	fetches fetchBackoff
	intake  intake
	reorder reorderBuffer
	// offered is the last request with entries to stage, until another request has named them.
	offered atomic.Pointer[datanodepb.AppendRequest]

	outcomeState
	leaderState
	fill     fillState
	lastHash hashFile
	upkeep   upkeep
}

func (s *service) openReplica(info datanode.ReplicaInfo) (*replica, error) {
	r := &replica{s: s, info: info, logger: s.logger.With("region_id", info.Region, "replica_id", info.ID), turn: semaphore.NewWeighted(1)}
	r.ctx, r.stop = context.WithCancelCause(context.Background())
	r.applying = semaphore.NewWeighted(1)
	r.queries = queryGate{all: s.queries, closed: r.ctx, slots: newQuerySlots(s.queriesBesideApply), hasUnapplied: r.hasUnapplied}
	r.table.Store(info.Table)
	r.backend = s.newBackend(r)
	s.storage.orphansMu.RLock()
	defer s.storage.orphansMu.RUnlock()
	if err := r.open(); err != nil {
		if errors.Is(err, errOtherKind) {
			s.fail(err) // metasrv would replace all replicas
		}
		if s.opened.Load() {
			s.metrics.damagedReplicas.Inc()
		}
		return nil, errors.Join(err, r.Close())
	}
	s.storage.add(r)
	return r, nil
}

func (r *replica) open() error {
	if err := r.prepareFiles(); err != nil {
		return err
	}
	if err := r.recoverPrepared(); err != nil {
		return err
	}
	r.history = r.s.storage.journal.History(r.id())
	if r.info.New {
		r.history.Reset()
	}
	header, err := r.backend.load()
	blocked := asBlockage(err)
	if err != nil && blocked == nil {
		return err
	}
	if err := r.checkOrAcceptLoss(); err != nil {
		return err
	}
	if blocked = cmp.Or(r.readInconsistent(), blocked); blocked != nil {
		r.block(blocked)
	}
	r.lastHash.load(r.path(hashFileName))
	raise(&r.s.storage.dataVersion, uint64(max(r.current.Load().version, r.lastLoggedVersion())))
	if !r.info.HasRole && r.LogEnd().Seq == 0 && (header.GetFilling() || header.GetSequence() == 0) {
		return r.resumeFill(header)
	}
	err = errors.Join(r.alignLog(), os.RemoveAll(r.path(legacySourcesDir)))
	r.replayThrough = r.LogEnd().Seq
	r.clearIntent()
	return err
}

func (r *replica) prepareFiles() (err error) {
	if r.info.New {
		if r.log, err = r.s.storage.createLog(r.id()); err != nil {
			return err
		}
		return r.backend.create()
	}
	leftovers, err := fs.Glob(os.DirFS(r.info.Dir), tempSnapshotPattern)
	for _, name := range leftovers {
		err = errors.Join(err, os.Remove(r.path(name)))
	}
	err = errors.Join(err, r.migrateLog(), r.checkSnapshotRegion())
	r.log = r.s.storage.logs.Get(r.id())
	return err
}

// alignLog keeps the log only if it has the applied entry. That finishes the installation of a
// snapshot, also after a crash.
func (r *replica) alignLog() error {
	applied := r.applied()
	r.committed.Store(applied.Seq)
	if !r.log.Has(applied) {
		if err := r.log.Reset(applied); err != nil {
			return err
		}
	}
	r.alignOutcomes(r.current.Load())
	return nil
}

func (r *replica) id() sharedlog.ID { return sharedlog.ID{Region: r.info.Region, Replica: r.info.ID} }

func (r *replica) path(name string) string { return r.info.Dir + string(filepath.Separator) + name }

func (r *replica) applied() datanode.Position { return r.current.Load().applied }

func (r *replica) hasUnapplied() bool { return r.applied().Seq < r.LogEnd().Seq }

// setProgress belongs to a new state, which is durable. r.mu is held.
func (r *replica) setProgress(p progress) {
	r.progress = p
	r.current.Store(p.freeze())
	r.retention.mu.Lock()
	defer r.retention.mu.Unlock()
	r.checkpointSeq.Store(p.applied.Seq)
	r.retention.ownSeq = p.applied.Seq
	r.retention.markedSeq = 0
}

// withTurn calls fn while the state can't change otherwise.
func (r *replica) withTurn(fn func() error) error {
	if r.turn.Acquire(r.ctx, 1) != nil {
		return context.Cause(r.ctx)
	}
	defer r.turn.Release(1)
	return fn()
}

// LogEnd implements datanode.Replica. The snapshot of a target doesn't count as an entry.
func (r *replica) LogEnd() datanode.Position {
	if end := r.log.End(); end.Epoch < preparedEpoch {
		return end
	}
	return datanode.Position{}
}

// Size returns the bytes of the replica outside its folder.
func (r *replica) Size() uint64 { return r.backend.size() }

// CheckFiles implements datanode.Replica. The log checks its own file.
func (r *replica) CheckFiles() error { return datanode.CheckFileExists(r.path(snapshotFile)) }

// Drop implements datanode.Replica. storage.dropOrphans deletes the data once the folder is gone,
// so that a crash leaves no half replica.
func (r *replica) Drop() error {
	if r.queries.slow.Load() > 0 { // metasrv repeats the instruction, and the worker stays free meanwhile
		return errSlowQuery(r.info.Region)
	}
	return r.Close()
}

// Close waits for all calls of the state machine, and closes it.
func (r *replica) Close() error {
	r.stop(errClosed)
	r.s.storage.remove(r)
	_ = r.queries.lock(context.Background()) // it fails only with its context
	defer r.queries.unlock()
	_ = r.turn.Acquire(context.Background(), 1) // it fails only with its context
	defer r.turn.Release(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.countPrepared(0)
	return r.backend.close()
}
