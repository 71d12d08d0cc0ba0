package client

import (
	"context"
	"errors"
	"sync"

	"github.com/metasrv/metasrv"
)

// claims tracks the locks and elections that one Holder holds or is waiting for. The cluster stores
// one claim (queue entry) per Holder and name, shared by all of the Holder's callers. So a failed
// call withdraws the claim only if no other caller holds it or is waiting for it.
type claims struct {
	mu    sync.Mutex
	names map[claimName]*claimUse
}

// claimName identifies a lock or an election.
type claimName struct {
	election bool
	name     string
}

// claimUse is the state of one lock or election claim, shared by all callers of the same Holder.
type claimUse struct {
	asking int
	held   bool
	// released is true once any caller has released the claim, which releases it for all callers.
	released bool
	// withdrawing is closed once the claim is withdrawn. It is nil if no withdrawal is running.
	withdrawing chan struct{}
}

// begin registers a caller that wants to acquire name. If an earlier claim on name is being
// withdrawn, begin first waits for the withdrawal.
func (c *claims) begin(ctx context.Context, name claimName) (*claimUse, error) {
	for {
		c.mu.Lock()
		use := c.names[name]
		if use == nil {
			use = &claimUse{}
			if c.names == nil {
				c.names = make(map[claimName]*claimUse)
			}
			c.names[name] = use
		}
		withdrawing := use.withdrawing
		if withdrawing == nil {
			use.asking++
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

// end records the result of an attempt to acquire the claim. If withdraw is true, the caller must
// withdraw the claim, then call finishWithdrawal. If again is true, another caller has released the
// claim in the meantime, and the attempt must be repeated.
func (c *claims) end(use *claimUse, got bool) (withdraw, again bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	use.asking--
	if use.released {
		return false, got
	}
	use.held = use.held || got
	if use.held || use.asking > 0 {
		return false, false
	}
	use.withdrawing = make(chan struct{})
	return true, false
}

// withdrawn forgets the claim on name and wakes the callers waiting for its withdrawal. Call it
// once the claim is withdrawn, or is left to expire with its Holder.
func (c *claims) withdrawn(name claimName, use *claimUse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(use.withdrawing)
	delete(c.names, name)
}

// release marks the claim as released. If first is true, the caller must withdraw the claim, then
// call finishWithdrawal. Otherwise it should wait until withdrawing is closed.
func (c *claims) release(use *claimUse) (withdrawing <-chan struct{}, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !use.released {
		use.released, use.withdrawing, first = true, make(chan struct{}), true
	}
	return use.withdrawing, first
}

func (c *claims) isReleased(use *claimUse) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return use.released
}

// claim acquires the given lock or election by calling acquire, which may send several requests. If
// acquire fails, claim calls release, unless another caller holds the claim or is waiting for it.
func (h *Holder) claim(ctx context.Context, name claimName, acquire func(context.Context, *claimRequest) error, giveBack claimCall) (*claimUse, error) {
	for {
		use, err := h.claims.begin(ctx, name)
		if err != nil {
			return nil, err
		}
		request := &claimRequest{client: h.client}
		err = acquire(ctx, request)
		withdraw, again := h.claims.end(use, err == nil)
		switch {
		case again:
			continue
		case !withdraw:
			request.settle()
		case errors.Is(err, metasrv.ErrNotHeld), errors.Is(err, metasrv.ErrInvalidArgument): // nothing to withdraw
			request.settle()
			h.claims.withdrawn(name, use)
		default:
			h.abandonClaim(ctx, withdrawal{name, use, request, giveBack})
		}
		return use, err
	}
}

// withdrawal holds what is needed to remove a lock or election claim from the cluster.
type withdrawal struct {
	name    claimName
	use     *claimUse
	request *claimRequest
	call    claimCall
}

// abandonClaim withdraws a claim whose last waiting caller has failed. It runs even if ctx is
// cancelled.
func (h *Holder) abandonClaim(ctx context.Context, w withdrawal) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.client.cfg.AttemptTimeout)
	defer cancel()
	if err := h.withdraw(ctx, w); err != nil {
		h.client.cfg.Logger.Warn("claim is not withdrawn yet", "holder", h.id, "name", w.name.name, "error", err)
	}
}

// releaseClaim releases the given lock or election for all callers of the Holder.
func (h *Holder) releaseClaim(ctx context.Context, name claimName, use *claimUse, call claimCall) error {
	withdrawing, first := h.claims.release(use)
	if first {
		return h.withdraw(ctx, withdrawal{name, use, &claimRequest{client: h.client}, call})
	}
	select {
	case <-withdrawing:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// withdraw removes a claim from the cluster. If the request fails, it retries in the background,
// because the claim would otherwise block other Holders for as long as h lives.
func (h *Holder) withdraw(ctx context.Context, w withdrawal) error {
	err := w.request.withdraw(ctx, w.call)
	if err == nil {
		h.claims.withdrawn(w.name, w.use)
		return nil
	}
	running, done, closed := h.client.beginCall(h.running)
	if closed != nil {
		h.claims.withdrawn(w.name, w.use)
		return err
	}
	go func() {
		defer done()
		h.withdrawLater(running, w)
		w.request.settle()
		h.claims.withdrawn(w.name, w.use)
	}()
	return err
}

// withdrawLater retries w with backoff until it succeeds or ctx is done.
func (h *Holder) withdrawLater(ctx context.Context, w withdrawal) {
	for wait := h.client.cfg.MinBackoff; pause(ctx, wait); wait = min(2*wait, h.ttl/holderRenewals) {
		attempt, cancel := context.WithTimeout(ctx, h.client.cfg.CallTimeout)
		err := w.request.withdraw(attempt, w.call)
		cancel()
		if err == nil {
			return
		}
	}
}

// validClaim returns nil if h is guaranteed to still hold the given lock or election.
func (h *Holder) validClaim(name claimName, use *claimUse) error {
	if h.claims.isReleased(use) {
		return metasrv.ErrNotHeld.With("%q was released by holder %d", name.name, h.id)
	}
	return h.Valid()
}
