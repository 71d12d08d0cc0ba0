package replicated

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/objectlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// objectEngine is a shared.Engine that keeps state machines in object logs. A batch is an
// AppendRequest with entries, outcomes and a build. A snapshot is like the file of a replica.
type objectEngine struct {
	*process
	store       shared.Store
	newMachine  func(datanode.ReplicaInfo) StateMachine
	minLogBytes int64
	// snapshotMemory has snapshotBudget.
	snapshotMemory *semaphore.Weighted
	// stopBegan ends when the datanode begins to stop, and saving when it has no more time for
	// that.
	stopBegan, saving context.Context
	// closing has the regions that store their last objects.
	closing sync.WaitGroup
	// cohortVersion returns the data version that metasrv has named. dataVersion is the highest one
	// that a region has had.
	cohortVersion func() uint32
	dataVersion   atomic.Uint64
	// nodeLogs batches the writes of all regions, and reads the batches of other processes.
	nodeLogs *objectlog.Node
	// background ends after the regions are closed.
	background     context.Context
	backgroundWork sync.WaitGroup

	mu sync.Mutex
	// preloads has the regions that are about to move here.
	preloads map[metasrv.RegionID]*preload
}

// startBackground starts the work that belongs to no open region.
func (e *objectEngine) startBackground(ctx context.Context, node *shared.Node[*sharedRegion], batchInterval time.Duration) (stop func()) {
	root := func() string {
		if id := node.Self().Cluster(); id != 0 {
			return fmt.Sprintf("%d/", id)
		}
		return ""
	}
	isPurged := func(ctx context.Context, region string) (bool, error) {
		var table uint64
		if _, err := fmt.Sscanf(region, "%d/", &table); err != nil {
			return false, fmt.Errorf("%q is no prefix of a region: %w", region, err)
		}
		return node.IsPurged(ctx, metasrv.TableID(table))
	}
	report := func(err error) {
		if err != nil {
			err = fmt.Errorf("writes can't be batched, which costs more requests: %w", err)
		}
		node.ReportUpkeep(err)
	}
	e.nodeLogs = objectlog.NewNode(objectlog.NodeConfig{
		Store: e.store, Root: root, IsPurged: isPurged, ReportBatching: report, Interval: batchInterval, Logger: e.logger,
	})
	if batchInterval > 0 {
		e.logger.Info("node batches the writes of its regions", "interval", batchInterval)
	}
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	e.background = background
	e.backgroundWork.Go(func() { e.nodeLogs.Run(background) })
	return func() {
		cancel()
		e.backgroundWork.Wait()
	}
}

var (
	_ shared.Creator       = (*objectEngine)(nil)
	_ shared.Preloader     = (*objectEngine)(nil)
	_ shared.RenameIgnorer = (*objectEngine)(nil)
	_ shared.Recoverer     = (*objectEngine)(nil)
	_ shared.MovePreparer  = (*sharedRegion)(nil)
)

func (e *objectEngine) logConfig(info shared.RegionInfo) objectlog.Config {
	return objectlog.Config{Store: e.store, Prefix: info.Prefix, MinLogBytes: e.minLogBytes, Node: e.nodeLogs}
}

func (e *objectEngine) emptyMachine(info shared.RegionInfo, isNew bool) memoryMachine {
	machine := e.newMachine(datanode.ReplicaInfo{Region: info.Region, Table: info.Table, New: isNew, HasRole: true, Units: info.Units})
	return memoryMachine{StateMachine: machine, build: &e.build, logger: e.logger.With("region_id", info.Region)}
}

// Create stores the snapshot of an empty machine, with the schema that the region keeps for life.
func (e *objectEngine) Create(ctx context.Context, info shared.RegionInfo) error {
	return objectlog.Create(ctx, e.logConfig(info), func(w io.Writer) error { return e.writeEmptySnapshot(w, info, 0) })
}

func (e *objectEngine) writeEmptySnapshot(w io.Writer, info shared.RegionInfo, epoch uint64) error {
	machine := e.emptyMachine(info, true)
	header := &datanodepb.SnapshotHeader{Epoch: epoch, Schema: info.Table.GetSchema()}
	machine.setVersion(e.build.lowestVersion())
	machine.setSchema(header.GetSchema())
	err := encodeSnapshot(w, machine.describe(header), machine.writeTo)
	return errors.Join(err, machine.close())
}

// newRegion returns a region without a state, and the functions that give it one.
func (e *objectEngine) newRegion(info shared.RegionInfo) (*sharedRegion, objectlog.Replay) {
	r := &sharedRegion{
		engine: e, info: info, checkpointing: semaphore.NewWeighted(1),
		turn: make(chan struct{}, 1), queued: make(chan struct{}, 1), due: make(chan struct{}, 1),
	}
	r.queries = queryGate{all: e.queries, slots: newQuerySlots(false), hasUnapplied: func() bool { return r.queries.waiting.Load() > 0 }}
	return r, objectlog.Replay{Restore: r.restore, Apply: r.replay, CheckEnd: r.checkEnd}
}

// follow returns a region without a state, and a follower of its log.
func (e *objectEngine) follow(info shared.RegionInfo) (*sharedRegion, *objectlog.Follower) {
	r, replay := e.newRegion(info)
	cfg := e.logConfig(info)
	cfg.CheckLease = func() error { return r.info.CheckLease() } // Open replaces r.info
	return r, objectlog.Follow(cfg, replay)
}

func (e *objectEngine) Open(ctx context.Context, info shared.RegionInfo) (_ *sharedRegion, err error) {
	r, follower := e.takePreloaded(ctx, info)
	r.opening = ctx
	r.queries.closed = ctx
	r.log, err = follower.Open(ctx, info.Epoch)
	if err != nil {
		return nil, errors.Join(err, r.machine.close())
	}
	if err := r.finishReplay(ctx); err != nil {
		r.log.Close()
		return nil, errors.Join(err, r.machine.close())
	}
	r.storedSeq.Store(r.progress.applied.Seq)
	r.storing, r.release = e.storeContext(ctx)
	r.signalIfDue()
	r.work.Go(func() { r.commitWrites(ctx) })
	r.work.Go(func() { r.takeCheckpoints(ctx) })
	return r, nil
}

func (e *objectEngine) reportProgram() *metasrvpb.ProgramReport {
	return &metasrvpb.ProgramReport{StoredDataVersion: uint32(e.dataVersion.Load())}
}

// IgnoresRenames implements shared.RenameIgnorer. As on a disk, a machine keeps its first name.
func (e *objectEngine) IgnoresRenames() bool { return true }

// Purge removes the table's writes from the node logs. The Node deletes its other objects.
func (e *objectEngine) Purge(ctx context.Context, table shared.TableInfo) error {
	return e.nodeLogs.Purge(ctx, table.Prefix)
}

// Recover implements shared.Recoverer. It keeps the writes before the first damaged object.
func (e *objectEngine) Recover(ctx context.Context, info shared.RegionInfo, task *metasrvpb.StoreTask_RecoverRegion) (_ *metasrvpb.StoreDamage, err error) {
	r, replay := e.newRegion(info)
	defer func() { err = errors.Join(err, r.machine.close()) }()
	damage, err := objectlog.Examine(ctx, e.logConfig(info), replay)
	if damage == nil {
		return nil, err
	}
	found := &metasrvpb.StoreDamage{Cause: strings.ToValidUTF8(fmt.Sprintf("%.500s", damage.Cause), "?"), Empty: damage.LostCheckpoint}
	// The new state belongs to the next epoch, so that no earlier watermark applies to it.
	nextEpoch := info.Epoch + 1
	write := func(w io.Writer) error { return e.writeEmptySnapshot(w, info, nextEpoch) }
	if !damage.LostCheckpoint {
		if err := r.apply(r.unreplayed, nil); err != nil {
			return nil, err
		}
		found.KeptWrites = r.progress.applied.Seq
		r.progress.applied.Epoch = nextEpoch
		write = func(w io.Writer) error { return encodeSnapshot(w, r.snapshotHeader(), r.machine.writeTo) }
	}
	if !task.GetAcceptDataLoss() || damage.LostCheckpoint && !task.GetRecreateEmpty() {
		return found, nil
	}
	if err := damage.Overwrite(ctx, info.Epoch, write); err != nil {
		return nil, err
	}
	e.logger.Warn("a damaged region was recovered with a loss of data", "region_id", info.Region, "kept_writes", found.KeptWrites, "cause", damage.Cause)
	found.Recovered = true
	return found, nil
}

// restore replaces the state of a region that is opening.
func (r *sharedRegion) restore(snapshot io.Reader) error {
	if err := r.machine.close(); err != nil {
		return err
	}
	return decodeSnapshot(snapshot, func(header *datanodepb.SnapshotHeader, data *bufio.Reader) error {
		r.machine, r.progress = r.engine.emptyMachine(r.info, false), progressOf(header)
		r.unreplayed = nil
		r.failure = nil
		r.noteCheckpoint(header)
		raise(&r.engine.dataVersion, uint64(r.progress.version))
		if err := r.machine.restore(header, data); err != nil {
			return err
		}
		_, err := io.Copy(io.Discard, data) // verifies the checksum
		return err
	})
}
