package locks

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/member"
)

// queueWaiter is the state of an RPC that waits to reach the front of a lock or election queue.
type queueWaiter struct {
	*WaitQueues
	kind   storagepb.ClaimKind
	name   []byte
	holder uint64
	// renewPeriod is the interval at which the server renews the holder (lock session) during the
	// wait. 0 means that the client renews it.
	renewPeriod time.Duration
	// shutdownCtx is the context of the shutdown phase that aborts this wait.
	shutdownCtx context.Context
	// resumable is true if the request has an id, so that a retry on any member keeps its queue
	// position.
	resumable bool
	acquired  bool
}

// deadlineMarginDivisor reserves a quarter of the caller's timeout as a margin. Blocking calls stop
// waiting that early, so that their response arrives before the deadline.
const deadlineMarginDivisor = 4

const (
	// defaultResumeTimeout is the default for ResumeTimeout. It exceeds the retry backoff of the
	// client library.
	defaultResumeTimeout = 3 * time.Second
	// retryDetectionThresholdMs distinguishes a first Lock attempt from a retry. A first attempt
	// has just created its holder (lock session), so a holder that was last renewed longer ago
	// indicates a retry.
	retryDetectionThresholdMs = 100
)

// awaitAcquired blocks until the claim wins its lock or election, and returns it. Its errors are:
//
//   - ErrNotHeld: the claim was removed from the queue.
//   - ErrNotLeader: this member can't renew the holder.
//   - ErrNotReady: this member is shutting down.
//   - ErrUnauthenticated or ErrPermissionDenied: the caller lost its permission while waiting.
//   - ErrStillWaiting: the caller's deadline is near. The claim keeps its place.
func (w *queueWaiter) awaitAcquired(ctx context.Context) (*storagepb.ClaimRecord, error) {
	ctx, cancel := member.WithShutdownCancel(ctx, w.shutdownCtx)
	defer cancel()
	claim, err := w.awaitWithDeadlineMargin(ctx)
	if err != nil && w.shutdownCtx.Err() != nil {
		return nil, context.Cause(w.shutdownCtx)
	}
	return claim, err
}

func (w *queueWaiter) awaitWithDeadlineMargin(ctx context.Context) (*storagepb.ClaimRecord, error) {
	deadline, limited := ctx.Deadline()
	if w.renewPeriod > 0 && !w.resumable || !limited {
		return w.awaitQueueHead(ctx)
	}
	bounded, cancel := context.WithTimeout(ctx, time.Until(deadline)*(deadlineMarginDivisor-1)/deadlineMarginDivisor)
	defer cancel()
	claim, err := w.awaitQueueHead(bounded)
	if err != nil && bounded.Err() != nil && ctx.Err() == nil {
		return nil, metasrv.ErrStillWaiting.With("holder %d waits for %q", w.holder, w.name)
	}
	return claim, err
}

// awaitQueueHead blocks until the claim is first in its queue. To avoid a thundering herd, it
// watches only the claim itself and its direct predecessor.
func (w *queueWaiter) awaitQueueHead(ctx context.Context) (*storagepb.ClaimRecord, error) {
	if err := w.renewIfRetried(ctx); err != nil {
		return nil, err
	}
	var renewal <-chan time.Time
	if w.renewPeriod > 0 {
		ticker := time.NewTicker(w.renewPeriod)
		defer ticker.Stop()
		renewal = ticker.C
	}
	for {
		view := w.member.View()
		place, err := lock.PositionOf(view, w.kind, w.name, w.holder)
		if err != nil {
			return nil, err
		}
		if place.Before == 0 {
			if err := w.authorizer.Reauthorize(ctx); err != nil {
				return nil, err
			}
			w.acquired = true
			return place.Claim, nil
		}
		if err := w.awaitPredecessor(ctx, view, place.Before, renewal); err != nil {
			return nil, err
		}
	}
}

// renewIfRetried renews the holder (lock session) if this request is a retry. The server doesn't
// renew holders between attempts, so the caller could otherwise receive a lock that is about to
// expire.
func (w *queueWaiter) renewIfRetried(ctx context.Context) error {
	leadership, leads := w.member.Leadership()
	if !w.resumable || !leads {
		return nil
	}
	record, err := lock.Holder(w.member.View(), w.holder)
	if err != nil || uint64(leadership.Now()) <= record.GetRenewedAtMs()+retryDetectionThresholdMs {
		return err
	}
	return w.keepAlive(ctx)
}

// awaitPredecessor blocks until this claim, or the claim directly ahead of it, leaves the queue.
// predecessor is the holder id of the claim ahead. Both claims must exist in view.
func (w *queueWaiter) awaitPredecessor(ctx context.Context, view state.View, predecessor uint64, renewal <-chan time.Time) error {
	changes := w.hub.WatchKeys(view, nil, lock.ClaimKey(w.kind, w.name, predecessor), lock.ClaimKey(w.kind, w.name, w.holder))
	defer changes.Close()
	for {
		changed, err := changes.Next(ctx, renewal)
		if err != nil || changed {
			return err
		}
		if err := w.keepAlive(ctx); err != nil {
			return err
		}
	}
}

// keepAlive reauthorizes the waiting caller and renews its holder (lock session).
func (w *queueWaiter) keepAlive(ctx context.Context) error {
	if err := w.authorizer.Reauthorize(ctx); err != nil {
		return err
	}
	_, _, err := w.renewHolder(ctx, nil, w.holder)
	return err
}

// cleanup removes the claim from the queue if the RPC returns without the lock. A resumable claim
// is removed only after ResumeTimeout, to allow a retry.
func (w *queueWaiter) cleanup(ctx context.Context) {
	switch {
	case w.acquired:
		w.resumableWaits.Delete(w.holder)
	case !w.resumable:
		w.leaveQueue(ctx)
	default:
		w.member.Go(func() {
			select {
			case <-w.shutdownCtx.Done(): // the claim keeps its place at the next metasrv leader
			case <-time.After(w.ResumeTimeout):
				if w.resumableWaits.CompareAndDelete(w.holder, w) {
					w.leaveQueue(ctx)
				}
			}
		})
	}
}

// leaveQueue removes the claim from the queue. A failure is only logged, because the claim expires
// with its TTL.
func (w *queueWaiter) leaveQueue(ctx context.Context) {
	if _, leads := w.member.Leadership(); !leads {
		return // keep the claim, because the caller may resume on the new leader
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveQueueTimeout)
	defer cancel()
	_, err := w.member.Propose(ctx, state.Proposal{
		Kind:    storagepb.CommandKind_COMMAND_KIND_WITHDRAW,
		Payload: &storagepb.Withdraw{Kind: w.kind, Name: w.name, Holder: w.holder},
	})
	if err != nil {
		w.member.Log().Warn("claim of a caller that went away is not withdrawn, it expires", "name", string(w.name), "holder", w.holder, "error", err)
	}
}
