package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// followerWait is how long queries on a follower may delay the response to its leader.
const followerWait = 10 * time.Millisecond

var errNoLongerLeads = metasrv.ErrNotReady.With("the replica has stopped leading its region")

// applyThrough applies the log of a region leader up to the committed entry end.
func (r *replica) applyThrough(ctx context.Context, end datanode.Position) error {
	if r.applied().Seq >= end.Seq {
		return r.checkNotBlocked()
	}
	if !r.commit(end) && r.applied().Seq < end.Seq { // after an unclean failover
		return sharedlog.ErrNotInLog
	}
	if err := r.applyCommitted(ctx, end.Seq); err != nil || r.applied().Seq >= end.Seq {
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

// applyCommitted applies the entries up to last, as far as it can. ctx limits only its waits for
// queries and for other callers.
func (r *replica) applyCommitted(ctx context.Context, last uint64) error {
	for r.canApply(last) {
		if !r.applying.TryAcquire(1) && r.applying.Acquire(ctx, 1) != nil {
			return ctx.Err()
		}
		err := r.applyNext(ctx, last)
		r.applying.Release(1)
		if err != nil {
			return err
		}
	}
	return nil
}

// applyNext applies one batch, unless another caller has reached last. The caller holds r.applying.
func (r *replica) applyNext(ctx context.Context, last uint64) error {
	if !r.canApply(last) {
		return nil
	}
	if r.turn.Acquire(r.ctx, 1) != nil {
		return context.Cause(r.ctx)
	}
	if r.queries.tryLock() {
		return r.applyAndEndTurn(math.MaxUint64)
	}
	r.turn.Release(1)
	return r.applyAfterQueries(ctx, math.MaxUint64)
}

// applyAfterQueries applies one batch, at most up to the entry limit. It waits for the running
// queries without the turn, so that checkpoints go on. The caller holds r.applying.
func (r *replica) applyAfterQueries(ctx context.Context, limit uint64) error {
	if err := r.lockQueries(ctx); err != nil {
		return err
	}
	if r.turn.Acquire(r.ctx, 1) != nil {
		r.queries.unlock()
		return context.Cause(r.ctx)
	}
	return r.applyAndEndTurn(limit)
}

// lockQueries is queryGate.lock until the replica stops.
func (r *replica) lockQueries(ctx context.Context) error {
	ctx, cancel := mergeCancel(ctx, r.ctx)
	defer cancel()
	if err := r.queries.lock(ctx); err != nil {
		return cmp.Or(context.Cause(r.ctx), err)
	}
	return nil
}

// applySome is for followers, which must keep storing entries during a snapshot, a slow query and
// a long replay. It applies more than a request can bring.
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
		if !r.canApply(last) || !r.applying.TryAcquire(1) {
			break
		}
		if err := r.applyIfFree(last); err != nil {
			return err
		}
	}
	return nil
}

// applyIfFree applies one batch unless the turn is taken, and releases r.applying. If queries take
// longer than followerWait, the batch is applied in the background.
func (r *replica) applyIfFree(limit uint64) error {
	if !r.turn.TryAcquire(1) {
		r.applying.Release(1)
		return nil
	}
	if r.queries.tryLock() {
		defer r.applying.Release(1)
		return r.applyAndEndTurn(limit)
	}
	r.turn.Release(1)
	result := make(chan error, 1)
	go func() { // it ends with the replica
		err := r.applyAfterQueries(r.ctx, limit)
		r.applying.Release(1)
		result <- err
	}()
	select {
	case err := <-result:
		return err
	case <-time.After(followerWait):
		return nil
	}
}

// applyAndEndTurn applies one batch, at most up to the entry limit. The caller has the turn, and
// has locked the queries. A snapshot or a hash that is due inherits the turn.
func (r *replica) applyAndEndTurn(limit uint64) error {
	var work func()
	entries, err := r.applyBatch(limit)
	r.queries.unlock()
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
