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

// claimWait waits until a claim is the first on its name.
type claimWait struct {
	*Claims
	kind   storagepb.ClaimKind
	name   []byte
	holder uint64
	// renewPeriod is the time between two renewals of the holder while it waits. 0 means that the
	// caller renews the holder.
	renewPeriod time.Duration
	// stopping is the phase of the graceful shutdown that ends this wait.
	stopping context.Context
	// resumable is set if the caller can repeat the request, at this or another member. The member
	// finds the claim by the request id.
	resumable bool
	held      bool
}

// deadlineParts divides the time until the caller's deadline. One part is reserved for the
// response, so that a caller with a waiting claim still gets one.
const deadlineParts = 4

const (
	// defaultResumeTimeout is how long a resumable claim keeps its place after its request has
	// ended. It is longer than the pauses of the client library.
	defaultResumeTimeout = 3 * time.Second
	// maxNewHolderAgeMs is an age in milliseconds. If the holder is older, the caller has repeated
	// its request.
	maxNewHolderAgeMs = 100
)

// awaitHeld waits until the claim holds its name, and returns the claim. Its errors are:
//
//   - ErrNotHeld: the claim is gone.
//   - ErrNotLeader: this member can't renew the holder.
//   - ErrNotReady: this member stops.
//   - ErrUnauthenticated or ErrPermissionDenied: the caller has lost its rights while it waited.
//   - ErrStillWaiting: the caller's deadline is near. The claim keeps its place.
func (w *claimWait) awaitHeld(ctx context.Context) (*storagepb.ClaimRecord, error) {
	ctx, cancel := member.CancelWith(ctx, w.stopping)
	defer cancel()
	claim, err := w.awaitBeforeDeadline(ctx)
	if err != nil && w.stopping.Err() != nil {
		return nil, context.Cause(w.stopping)
	}
	return claim, err
}

func (w *claimWait) awaitBeforeDeadline(ctx context.Context) (*storagepb.ClaimRecord, error) {
	deadline, limited := ctx.Deadline()
	if w.renewPeriod > 0 && !w.resumable || !limited {
		return w.await(ctx)
	}
	bounded, cancel := context.WithTimeout(ctx, time.Until(deadline)*(deadlineParts-1)/deadlineParts)
	defer cancel()
	claim, err := w.await(bounded)
	if err != nil && bounded.Err() != nil && ctx.Err() == nil {
		return nil, metasrv.ErrStillWaiting.With("holder %d waits for %q", w.holder, w.name)
	}
	return claim, err
}

// await waits until no claim is before this one. It watches only its own claim and the claim
// directly before it. So the end of a claim wakes one caller, even if many wait.
func (w *claimWait) await(ctx context.Context) (*storagepb.ClaimRecord, error) {
	if err := w.resume(ctx); err != nil {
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
			w.held = true
			return place.Claim, nil
		}
		if err := w.awaitChange(ctx, view, place.Before, renewal); err != nil {
			return nil, err
		}
	}
}

// resume renews the holder if the caller has repeated its request. Between the two requests, nobody
// has renewed the holder, and the claim may have become the first. The renewal gives the caller the
// full time of the lock.
func (w *claimWait) resume(ctx context.Context) error {
	leadership, leads := w.member.Leadership()
	if !w.resumable || !leads {
		return nil
	}
	record, err := lock.Holder(w.member.View(), w.holder)
	if err != nil || uint64(leadership.Now()) <= record.GetRenewedAtMs()+maxNewHolderAgeMs {
		return err
	}
	return w.keepAlive(ctx)
}

// awaitChange waits until this claim or its predecessor in the queue ends. before is the
// predecessor's holder. Both claims exist in view.
func (w *claimWait) awaitChange(ctx context.Context, view state.View, before uint64, renewal <-chan time.Time) error {
	changes := w.hub.WatchKeys(view, nil, lock.ClaimKey(w.kind, w.name, before), lock.ClaimKey(w.kind, w.name, w.holder))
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

// keepAlive renews the holder for its caller.
func (w *claimWait) keepAlive(ctx context.Context) error {
	if err := w.authorizer.Reauthorize(ctx); err != nil {
		return err
	}
	_, _, err := w.renewHolder(ctx, nil, w.holder)
	return err
}

// end withdraws the claim if its caller has stopped waiting without getting the lock. The caller of
// a resumable claim may repeat the request, so that claim is withdrawn only after ResumeTimeout.
func (w *claimWait) end(ctx context.Context) {
	switch {
	case w.held:
		w.resumed.Delete(w.holder)
	case !w.resumable:
		w.withdraw(ctx)
	default:
		w.member.Go(func() {
			select {
			case <-w.stopping.Done(): // the claim keeps its place at the next metasrv leader
			case <-time.After(w.ResumeTimeout):
				if w.resumed.CompareAndDelete(w.holder, w) {
					w.withdraw(ctx)
				}
			}
		})
	}
}

// withdraw withdraws the claim. If that fails, the holder expires.
func (w *claimWait) withdraw(ctx context.Context) {
	if _, leads := w.member.Leadership(); !leads {
		return // the caller may wait at the next metasrv leader
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()
	_, err := w.member.Propose(ctx, state.Proposal{
		Kind:    storagepb.CommandKind_COMMAND_KIND_WITHDRAW,
		Payload: &storagepb.Withdraw{Kind: w.kind, Name: w.name, Holder: w.holder},
	})
	if err != nil {
		w.member.Log().Warn("claim of a caller that went away is not withdrawn, it expires", "name", string(w.name), "holder", w.holder, "error", err)
	}
}
