package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// applyThrough applies the log up to the committed entry end.
func (r *replica) applyThrough(end datanode.Position) error {
	if r.applied().Seq >= end.Seq {
		return nil
	}
	if !r.commit(end) && r.applied().Seq < end.Seq { // after an unclean failover
		return sharedlog.ErrNotInLog
	}
	return r.applyCommitted(end.Seq)
}

// commit marks the log as committed up to end, and reports whether it has that entry.
func (r *replica) commit(end datanode.Position) bool {
	r.tailMu.Lock()
	defer r.tailMu.Unlock()
	has := r.log.Has(end)
	if has {
		r.committed.Store(max(r.committed.Load(), end.Seq))
	}
	return has
}

// applyCommitted applies the committed entries, at least up to last.
func (r *replica) applyCommitted(last uint64) error {
	for r.applied().Seq < min(last, r.committed.Load()) {
		if r.turn.Acquire(r.ctx, 1) != nil {
			return context.Cause(r.ctx)
		}
		if err := r.applyAndEndTurn(); err != nil {
			return err
		}
	}
	return nil
}

// applySome is for followers, which must keep storing entries during a snapshot and a long replay.
// It applies more than a request can bring.
func (r *replica) applySome() error {
	const batches = 3
	for range batches {
		if r.applied().Seq >= r.committed.Load() || !r.turn.TryAcquire(1) {
			break
		}
		if err := r.applyAndEndTurn(); err != nil {
			return err
		}
	}
	return nil
}

// applyAndEndTurn applies one batch. A snapshot or a hash that is due inherits the caller's turn.
func (r *replica) applyAndEndTurn() error {
	var work func()
	entries, err := r.applyBatch()
	if err != nil {
		err = r.fail(err)
	} else if len(entries) > 0 {
		work = r.backend.afterApply(entries)
	}
	if work == nil {
		r.turn.Release(1)
		return err
	}
	go func() { // Close waits for the turn
		defer r.turn.Release(1)
		work()
	}()
	return nil
}

// applyBatch applies some committed entries, and stops after a request for a hash.
func (r *replica) applyBatch() ([]*datanodepb.Entry, error) {
	_, entries, err := r.log.Read(r.applied().Seq, r.committed.Load(), batchBytes)
	if err = cmp.Or(r.ctx.Err(), err); err != nil || len(entries) == 0 {
		return nil, err
	}
	if i := slices.IndexFunc(entries, (*datanodepb.Entry).GetHashState); i >= 0 {
		entries = entries[:i+1]
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.progress.apply(entries, r.backend.apply); err != nil {
		if err = fmt.Errorf("apply the entries after %d: %w", r.progress.applied.Seq, err); errors.Is(err, errDiverged) {
			r.diverge(err)
		}
		return nil, r.fail(err) // before a query sees the state
	}
	r.current.Store(r.progress.freeze())
	r.log.Evict(r.progress.applied.Seq)
	r.s.metrics.appliedEntries.Add(float64(len(entries)))
	return entries, nil
}
