package client

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Lock is a distributed lock acquired by a Holder.
type Lock struct {
	holder *Holder
	name   string
	state  *claimState
	token  uint64
}

// Lock blocks until h acquires the named lock. It returns metasrv.ErrHolderNotFound if h expires
// first. If ctx is done first, h leaves the lock's queue, unless another call on h holds the lock
// or is still waiting.
func (h *Holder) Lock(ctx context.Context, name string) (*Lock, error) {
	l := &Lock{holder: h, name: name}
	return l.acquire(ctx, func(ctx context.Context, r *claimRequester) error {
		return h.retryUntilAcquired(ctx, func(ctx context.Context) error { return r.send(ctx, l.newLockRPC(false)) })
	})
}

// TryLock acquires the named lock without waiting. It returns metasrv.ErrNotHeld if the lock is
// taken.
func (h *Holder) TryLock(ctx context.Context, name string) (*Lock, error) {
	if err := h.Valid(); err != nil {
		return nil, err
	}
	l := &Lock{holder: h, name: name}
	return l.acquire(ctx, func(ctx context.Context, r *claimRequester) error { return r.send(ctx, l.newLockRPC(true)) })
}

func (l *Lock) acquire(ctx context.Context, acquire func(context.Context, *claimRequester) error) (*Lock, error) {
	use, err := l.holder.acquireClaim(ctx, l.claimName(), acquire, l.release)
	if err != nil {
		return nil, err
	}
	l.state = use
	return l, nil
}

// newLockRPC returns a function that sends the Lock RPC and stores the fencing token in l.
func (l *Lock) newLockRPC(noWait bool) claimRPC {
	return func(ctx context.Context, header *metasrvpb.RequestHeader) error {
		r, err := l.holder.client.Locks().Lock(ctx, &metasrvpb.LockRequest{
			Header: header, Name: []byte(l.name), Holder: l.holder.id, NoWait: noWait,
		})
		l.token = r.GetFencingToken()
		return err
	}
}

func (l *Lock) release(ctx context.Context, header *metasrvpb.RequestHeader) error {
	_, err := l.holder.client.Locks().Unlock(ctx, &metasrvpb.UnlockRequest{Header: header, Name: []byte(l.name), Holder: l.holder.id})
	return err
}

func (l *Lock) claimName() claimName { return claimName{name: l.name} }

// FencingToken returns the fencing token of the lock. It is higher than the tokens of all earlier
// holders. The resource that the lock guards must refuse requests whose token is lower than one
// that it has seen.
func (l *Lock) FencingToken() uint64 { return l.token }

// Valid returns nil as long as the lock can't have passed to another Holder. See Holder.Valid.
// After Unlock it returns metasrv.ErrNotHeld.
func (l *Lock) Valid() error { return l.holder.checkClaimHeld(l.claimName(), l.state) }

// Lost returns a channel that is closed when the Holder may have expired. See Holder.Lost.
func (l *Lock) Lost() <-chan struct{} { return l.holder.Lost() }

// Unlock releases the lock. Acquisitions are not counted, so this also invalidates every other Lock
// with the same Holder and name.
func (l *Lock) Unlock(ctx context.Context) error {
	return l.holder.releaseClaim(ctx, l.claimName(), l.state, l.release)
}

// retryUntilAcquired retries ask until it succeeds, fails permanently, ctx is done, or h expires.
func (h *Holder) retryUntilAcquired(ctx context.Context, ask func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.aliveCtx, cancel)()
	for {
		if err := h.Valid(); err != nil {
			return err
		}
		attempt, end := context.WithTimeout(ctx, h.client.cfg.CallTimeout)
		err := ask(attempt)
		end()
		switch {
		case err == nil:
			return nil
		case h.Valid() != nil:
			return h.Valid()
		case ctx.Err() != nil:
			return ctx.Err()
		case !errors.Is(err, metasrv.ErrStillWaiting) && !errors.Is(err, context.DeadlineExceeded):
			return err
		}
	}
}
