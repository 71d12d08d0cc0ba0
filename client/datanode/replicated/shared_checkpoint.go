package replicated

import (
	"context"
	"errors"
	"io"

	"github.com/metasrv/metasrv/internal/objectlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// snapshotBudget limits the memory of the snapshots that a node uploads at a time. A snapshot
	// counts as at least minSnapshotWeight, and as at most half of the budget.
	snapshotBudget    = 256 << 20
	minSnapshotWeight = 4 << 20
	// uploadWeight is the memory of an upload that needs no copy of the state.
	uploadWeight = 40 << 20
)

// takeCheckpoints stores the checkpoints that are due, until ctx is done.
func (r *sharedRegion) takeCheckpoints(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.due:
		}
		// The signal may be older than the last snapshot. Without a lease, the table may be purged.
		if !r.log.CheckpointDue() || r.info.CheckLease() != nil || r.isMoving() {
			continue
		}
		err := r.checkpoint(ctx)
		if err == nil {
			err = r.log.Collect(ctx)
		}
		r.info.ReportUpkeep(err)
		if errors.Is(err, ErrEngineFailed) {
			r.info.Resign(err)
		} else if err != nil && ctx.Err() == nil {
			r.machine.logger.Error("a checkpoint or its collection has failed, so the log keeps growing", "error", err)
		}
	}
}

// checkpoint stores the state. Writes wait only while it is prepared, or copied to memory.
func (r *sharedRegion) checkpoint(ctx context.Context) error {
	if err := r.checkpointing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.checkpointing.Release(1)
	_, prepares := r.machine.StateMachine.(SnapshotPreparer)
	weight := min(max(r.log.Bytes(), minSnapshotWeight), snapshotBudget/2)
	if prepares {
		weight = min(weight, uploadWeight)
	}
	if err := r.engine.snapshotMemory.Acquire(ctx, weight); err != nil {
		return err
	}
	defer r.engine.snapshotMemory.Release(weight)
	var snapshot *objectlog.Snapshot
	var header *datanodepb.SnapshotHeader
	err := r.withTurn(ctx, func() (err error) {
		if err := r.finishOwnLog(r.storing); err != nil {
			return err
		}
		header = r.snapshotHeader()
		snapshot, err = r.takeSnapshot(header)
		return err
	})
	if err != nil {
		return err
	}
	if err := r.log.Checkpoint(ctx, snapshot); err != nil {
		return err
	}
	r.noteCheckpoint(header)
	return nil
}

// takeSnapshot returns the current state. The caller has the turn.
func (r *sharedRegion) takeSnapshot(header *datanodepb.SnapshotHeader) (*objectlog.Snapshot, error) {
	preparer, ok := r.machine.StateMachine.(SnapshotPreparer)
	if !ok {
		return r.log.Snapshot(func(w io.Writer) error { return encodeSnapshot(w, header, r.machine.writeTo) })
	}
	writeData := preparer.PrepareSnapshot()
	return r.log.Freeze(func(w io.Writer) error { return encodeSnapshot(w, header, writeData) })
}

// finishOwnLog stores the last outcomes and all batches in the region's own log. The state is then
// the same for every owner, which a late checkpoint needs. The caller has the turn.
func (r *sharedRegion) finishOwnLog(ctx context.Context) error {
	r.unlinking = true
	defer func() { r.unlinking = false }()
	if err := r.recordOutcomes(ctx); err != nil {
		return err
	}
	if err := r.log.Unlink(ctx); err != nil {
		return r.resign(err)
	}
	return nil
}

// withFinalState calls save with the turn, and with the header for a snapshot. The state is the
// same for every owner.
func (r *sharedRegion) withFinalState(ctx context.Context, save func(*datanodepb.SnapshotHeader) error) error {
	return r.withTurn(ctx, func() error {
		if err := r.recordOutcomes(r.storing); err != nil {
			return err
		}
		return save(r.snapshotHeader())
	})
}

func (r *sharedRegion) snapshotHeader() *datanodepb.SnapshotHeader {
	return r.machine.describe(r.progress.freeze().header())
}

func (r *sharedRegion) noteCheckpoint(header *datanodepb.SnapshotHeader) {
	raise(&r.checkpointSeq, header.GetSequence())
	raise(&r.checkpointVersion, uint64(header.GetDataVersion()))
}
