package replicated

import (
	"bufio"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/objectlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// objectEngine is a shared.Engine and a shared.Creator that keeps state machines in object logs. A
// batch is an AppendRequest with entries, outcomes and a build. A snapshot is like the file of a
// replica.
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
}

func (e *objectEngine) logConfig(info shared.RegionInfo) objectlog.Config {
	return objectlog.Config{Store: e.store, Prefix: info.Prefix, MinLogBytes: e.minLogBytes}
}

func (e *objectEngine) emptyMachine(info shared.RegionInfo, isNew bool) memoryMachine {
	machine := e.newMachine(datanode.ReplicaInfo{Region: info.Region, Table: info.Table, New: isNew, HasRole: true, Units: info.Units})
	return memoryMachine{StateMachine: machine, build: &e.build, logger: e.logger.With("region_id", info.Region)}
}

// Create stores the snapshot of an empty machine, with the schema that the region keeps for life.
func (e *objectEngine) Create(ctx context.Context, info shared.RegionInfo) error {
	machine, header := e.emptyMachine(info, true), &datanodepb.SnapshotHeader{Schema: info.Table.GetSchema()}
	machine.setVersion(e.build.lowestVersion())
	machine.setSchema(header.GetSchema())
	err := objectlog.Create(ctx, e.logConfig(info), func(w io.Writer) error { return encodeSnapshot(w, machine.describe(header), machine.writeTo) })
	return errors.Join(err, machine.close())
}

func (e *objectEngine) Open(ctx context.Context, info shared.RegionInfo) (_ *sharedRegion, err error) {
	r := &sharedRegion{engine: e, info: info, opening: ctx, turn: make(chan struct{}, 1), queued: make(chan struct{}, 1), due: make(chan struct{}, 1)}
	r.log, err = objectlog.Open(ctx, e.logConfig(info), info.Epoch, objectlog.Replay{Restore: r.restore, Apply: r.replay})
	if err == nil {
		err = r.finishReplay(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, r.machine.close())
	}
	r.storing, r.release = e.storeContext(ctx)
	r.signalIfDue()
	r.work.Go(func() { r.commitWrites(ctx) })
	r.work.Go(func() { r.takeCheckpoints(ctx) })
	return r, nil
}

func (e *objectEngine) reportProgram() *metasrvpb.ProgramReport {
	return &metasrvpb.ProgramReport{StoredDataVersion: uint32(e.dataVersion.Load())}
}

// Purge has nothing to do, because the Node deletes the objects of the table.
func (e *objectEngine) Purge(context.Context, shared.TableInfo) error { return nil }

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
