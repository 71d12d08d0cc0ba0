package client

import (
	"context"
	"errors"
	"sync"

	"github.com/metasrv/metasrv"
)

// claimTracker tracks the locks and elections that one Holder holds or is waiting for. The cluster
// stores one claim (queue entry) per Holder and name, shared by all of the Holder's callers. So a
// failed call withdraws the claim only if no other caller holds it or is waiting for it.
type claimTracker struct {
	mu     sync.Mutex
	byName map[claimName]*claimState
}

// claimName identifies a lock or an election.
type claimName struct {
	isElection bool
	name       string
}

// claimState is the state of one lock or election claim, shared by all callers of the same Holder.
type claimState struct {
	waiters int
	held    bool
	// released is true once any caller has released the claim, which releases it for all callers.
	released bool
	// withdrawing is closed once the claim is withdrawn. It is nil if no withdrawal is running.
	withdrawing chan struct{}
}

// beginAcquire registers a caller that wants to acquire name. If an earlier claim on name is being
// withdrawn, it first waits for the withdrawal.
func (c *claimTracker) beginAcquire(ctx context.Context, name claimName) (*claimState, error) {
	for {
		c.mu.Lock()
		use := c.byName[name]
		if use == nil {
			use = &claimState{}
			if c.byName == nil {
				c.byName = make(map[claimName]*claimState)
			}
			c.byName[name] = use
		}
		withdrawing := use.withdrawing
		if withdrawing == nil {
			use.waiters++
		}
		c.mu.Unlock()
		if withdrawing == nil {
			return use, nil
		}
		select {
		case <-withdrawing:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// endAcquire records the result of an attempt to acquire the claim. If withdraw is true, the caller
// must withdraw the claim, then call finishWithdrawal. If again is true, another caller has
// released the claim in the meantime, and the attempt must be repeated.
func (c *claimTracker) endAcquire(use *claimState, got bool) (withdraw, again bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	use.waiters--
	if use.released {
		return false, got
	}
	use.held = use.held || got
	if use.held || use.waiters > 0 {
		return false, false
	}
	use.withdrawing = make(chan struct{})
	return true, false
}

// finishWithdrawal forgets the claim on name and wakes the callers waiting for its withdrawal. Call
// it once the claim is withdrawn, or is left to expire with its Holder.
func (c *claimTracker) finishWithdrawal(name claimName, use *claimState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(use.withdrawing)
	delete(c.byName, name)
}

// markReleased marks the claim as released. If first is true, the caller must withdraw the claim,
// then call finishWithdrawal. Otherwise it should wait until withdrawing is closed.
func (c *claimTracker) markReleased(use *claimState) (withdrawing <-chan struct{}, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !use.released {
		use.released, use.withdrawing, first = true, make(chan struct{}), true
	}
	return use.withdrawing, first
}

func (c *claimTracker) isReleased(use *claimState) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return use.released
}

// acquireClaim acquires the given lock or election by calling acquire, which may send several
// requests. If acquire fails, it calls release, unless another caller holds the claim or is waiting
// for it.
func (h *Holder) acquireClaim(ctx context.Context, name claimName, acquire func(context.Context, *claimRequester) error, release claimRPC) (*claimState, error) {
	for {
		use, err := h.claims.beginAcquire(ctx, name)
		if err != nil {
			return nil, err
		}
		request := &claimRequester{client: h.client}
		err = acquire(ctx, request)
		withdraw, again := h.claims.endAcquire(use, err == nil)
		switch {
		case again:
			continue
		case !withdraw:
			request.finishRequest()
		case errors.Is(err, metasrv.ErrNotHeld), errors.Is(err, metasrv.ErrInvalidArgument): // nothing to withdraw
			request.finishRequest()
			h.claims.finishWithdrawal(name, use)
		default:
			h.abandonClaim(ctx, claimWithdrawal{name, use, request, release})
		}
		return use, err
	}
}

// claimWithdrawal holds what is needed to remove a lock or election claim from the cluster.
type claimWithdrawal struct {
	name    claimName
	state   *claimState
	request *claimRequester
	call    claimRPC
}

// abandonClaim withdraws a claim whose last waiting caller has failed. It runs even if ctx is
// cancelled.
func (h *Holder) abandonClaim(ctx context.Context, w claimWithdrawal) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.client.cfg.AttemptTimeout)
	defer cancel()
	if err := h.withdrawClaim(ctx, w); err != nil {
		h.client.cfg.Logger.Warn("claim is not withdrawn yet", "holder", h.id, "name", w.name.name, "error", err)
	}
}

// releaseClaim releases the given lock or election for all callers of the Holder.
func (h *Holder) releaseClaim(ctx context.Context, name claimName, use *claimState, call claimRPC) error {
	withdrawing, first := h.claims.markReleased(use)
	if first {
		return h.withdrawClaim(ctx, claimWithdrawal{name, use, &claimRequester{client: h.client}, call})
	}
	select {
	case <-withdrawing:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// withdrawClaim removes a claim from the cluster. If the request fails, it retries in the
// background, because the claim would otherwise block other Holders for as long as h lives.
func (h *Holder) withdrawClaim(ctx context.Context, w claimWithdrawal) error {
	err := w.request.sendRelease(ctx, w.call)
	if err == nil {
		h.claims.finishWithdrawal(w.name, w.state)
		return nil
	}
	running, done, closed := h.client.beginCall(h.runCtx)
	if closed != nil {
		h.claims.finishWithdrawal(w.name, w.state)
		return err
	}
	go func() {
		defer done()
		h.retryWithdrawal(running, w)
		w.request.finishRequest()
		h.claims.finishWithdrawal(w.name, w.state)
	}()
	return err
}

// retryWithdrawal retries w with backoff until it succeeds or ctx is done.
func (h *Holder) retryWithdrawal(ctx context.Context, w claimWithdrawal) {
	for wait := h.client.cfg.MinBackoff; sleepContext(ctx, wait); wait = min(2*wait, h.ttl/renewalsPerTTL) {
		attempt, cancel := context.WithTimeout(ctx, h.client.cfg.CallTimeout)
		err := w.request.sendRelease(attempt, w.call)
		cancel()
		if err == nil {
			return
		}
	}
}

// checkClaimHeld returns nil if h is guaranteed to still hold the given lock or election.
func (h *Holder) checkClaimHeld(name claimName, use *claimState) error {
	if h.claims.isReleased(use) {
		return metasrv.ErrNotHeld.With("%q was released by holder %d", name.name, h.id)
	}
	return h.Valid()
}
