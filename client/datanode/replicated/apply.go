package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

var errNoLongerLeads = metasrv.ErrNotReady.With("the replica has stopped leading its region")

// applyThrough applies the log of a region leader up to the committed entry end.
func (r *replica) applyThrough(end datanode.Position) error {
	if r.applied().Seq >= end.Seq {
		return r.checkNotBlocked()
	}
	if !r.commit(end) && r.applied().Seq < end.Seq { // after an unclean failover
		return sharedlog.ErrNotInLog
	}
	if err := r.applyCommitted(end.Seq); err != nil || r.applied().Seq >= end.Seq {
		return err
	}
	return cmp.Or(r.checkNotBlocked(), error(errNoLongerLeads))
}

// commit marks the log of a region leader as committed up to end, and reports whether it has that
// entry.
func (r *replica) commit(end datanode.Position) bool {
	r.tailMu.Lock()
	defer r.tailMu.Unlock()
	has := r.log.Has(end)
	if has {
		raise(&r.committed, end.Seq)
		raise(&r.ledThrough, end.Seq)
	}
	return has
}

// canApply reports whether the next entry is committed, has an outcome or may get one here, and is
// not after last.
func (r *replica) canApply(last uint64) bool {
	return r.applied().Seq < min(last, r.applicable()) && r.blocked.Load() == nil
}

// applyCommitted applies the entries up to last, as far as it can.
func (r *replica) applyCommitted(last uint64) error {
	for r.canApply(last) {
		if r.turn.Acquire(r.ctx, 1) != nil {
			return context.Cause(r.ctx)
		}
		if err := r.applyAndEndTurn(math.MaxUint64); err != nil {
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
		// The sync keeps an engine from getting ahead of an outcome that depends on the build. A
		// pipelined request may bring further outcomes meanwhile, so those entries wait.
		r.compareMu.Lock()
		last := r.applicable()
		r.compareMu.Unlock()
		if err := r.syncOutcomes(); err != nil {
			return err
		}
		if !r.canApply(last) || !r.turn.TryAcquire(1) {
			break
		}
		if err := r.applyAndEndTurn(last); err != nil {
			return err
		}
	}
	return nil
}

// applyAndEndTurn applies one batch, at most up to the entry limit. A snapshot or a hash that is
// due inherits the caller's turn.
func (r *replica) applyAndEndTurn(limit uint64) error {
	var work func()
	entries, err := r.applyBatch(limit)
	if err != nil && !errors.Is(err, errIntentNotSynced) {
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

// applyBatch applies some committed entries, and stops after a request for a hash. It returns no
// entries if the replica is blocked.
func (r *replica) applyBatch(limit uint64) ([]*datanodepb.Entry, error) {
	after := r.applied().Seq
	last := min(r.applicable(), after+maxRefusals, limit)
	if last <= after || r.blocked.Load() != nil {
		return nil, r.ctx.Err()
	}
	_, entries, err := r.log.Read(after, last, batchBytes)
	if err = cmp.Or(r.ctx.Err(), err); err != nil || len(entries) == 0 {
		return nil, err
	}
	if i := slices.IndexFunc(entries, (*datanodepb.Entry).GetHashState); i >= 0 {
		entries = entries[:i+1]
	}
	last = after + uint64(len(entries))
	f := r.newChecker(after, last)
	f.leads = last <= r.ledThrough.Load()
	f.replayThrough = r.replayThrough
	f.acceptThrough = r.acceptThrough
	if f.leads {
		if err := r.recordIntent(entries, last); err != nil {
			return nil, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	err = r.progress.apply(entries, r.backend.apply, f)
	blocked := asBlockage(err)
	if err != nil && blocked == nil {
		if err = fmt.Errorf("apply the entries after %d: %w", r.progress.applied.Seq, err); errors.Is(err, errDiverged) {
			r.diverge(err)
		}
		return nil, r.fail(err) // before a query sees the state
	}
	if blocked != nil && blocked.NeededDataVersion == 0 && r.backend.keepPosition(r.progress.applied) != nil {
		blocked.NeedsSnapshot = true
	}
	r.publishState(f, blocked)
	r.log.Evict(r.progress.applied.Seq)
	r.s.metrics.appliedEntries.Add(float64(r.progress.applied.Seq - after))
	if blocked != nil {
		return nil, nil
	}
	return entries, nil
}
