package client

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Lock is a lock that a Holder has.
type Lock struct {
	holder *Holder
	name   string
	use    *claimUse
	token  uint64
}

// Lock waits until the holder has the lock. It returns metasrv.ErrHolderNotFound if the holder
// expires first. If ctx ends first, Lock withdraws the claim, unless another call of the holder has
// the lock or is still waiting.
func (h *Holder) Lock(ctx context.Context, name string) (*Lock, error) {
	l := &Lock{holder: h, name: name}
	return l.acquire(ctx, func(ctx context.Context, r *claimRequest) error {
		return h.wait(ctx, func(ctx context.Context) error { return r.send(ctx, l.lockCall(false)) })
	})
}

// TryLock returns the lock if it is free, and metasrv.ErrNotHeld if it is not.
func (h *Holder) TryLock(ctx context.Context, name string) (*Lock, error) {
	if err := h.Valid(); err != nil {
		return nil, err
	}
	l := &Lock{holder: h, name: name}
	return l.acquire(ctx, func(ctx context.Context, r *claimRequest) error { return r.send(ctx, l.lockCall(true)) })
}

func (l *Lock) acquire(ctx context.Context, take func(context.Context, *claimRequest) error) (*Lock, error) {
	use, err := l.holder.claim(ctx, l.claim(), take, l.giveBack)
	if err != nil {
		return nil, err
	}
	l.use = use
	return l, nil
}

// lockCall returns the call that requests the lock.
func (l *Lock) lockCall(noWait bool) claimCall {
	return func(ctx context.Context, header *metasrvpb.RequestHeader) error {
		r, err := l.holder.client.Locks().Lock(ctx, &metasrvpb.LockRequest{
			Header: header, Name: []byte(l.name), Holder: l.holder.id, NoWait: noWait,
		})
		l.token = r.GetFencingToken()
		return err
	}
}

func (l *Lock) giveBack(ctx context.Context, header *metasrvpb.RequestHeader) error {
	_, err := l.holder.client.Locks().Unlock(ctx, &metasrvpb.UnlockRequest{Header: header, Name: []byte(l.name), Holder: l.holder.id})
	return err
}

func (l *Lock) claim() claimName { return claimName{name: l.name} }

// FencingToken returns the fencing token of the lock. It is higher than the tokens of all earlier
// holders. The resource that the lock guards must refuse requests whose token is lower than one
// that it has seen.
func (l *Lock) FencingToken() uint64 { return l.token }

// Valid returns nil while no other holder can have the lock. See Holder.Valid. It returns
// metasrv.ErrNotHeld if this holder has released the lock.
func (l *Lock) Valid() error { return l.holder.validClaim(l.claim(), l.use) }

// Lost returns the channel of Holder.Lost.
func (l *Lock) Lost() <-chan struct{} { return l.holder.Lost() }

// Unlock releases the lock. A holder has each lock only once, so all calls of the holder that got
// the lock lose it.
func (l *Lock) Unlock(ctx context.Context) error {
	return l.holder.releaseClaim(ctx, l.claim(), l.use, l.giveBack)
}

// wait repeats ask until it succeeds, is permanently refused, ctx ends, or the holder is lost.
func (h *Holder) wait(ctx context.Context, ask func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.alive, cancel)()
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
