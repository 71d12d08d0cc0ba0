package client

import (
	"context"
	"errors"
	"sync"

	"github.com/metasrv/metasrv"
)

// claims records which names a holder has, and which names its callers are asking for. The cluster
// stores one claim for each holder and name, even if several callers asked for the name. A call
// that fails withdraws the claim only if no other caller has the name or is waiting for it.
type claims struct {
	mu    sync.Mutex
	names map[claimName]*claimUse
}

// claimName is the name of a lock or an election that a holder claims.
type claimName struct {
	election bool
	name     string
}

// claimUse counts the callers of a holder that share one claim.
type claimUse struct {
	asking int
	held   bool
	// released is true once a caller has released the name. That releases it for all callers.
	released bool
	// withdrawing is closed once the claim is withdrawn. It is nil if no withdrawal is running.
	withdrawing chan struct{}
}

// begin records that a call asks for a name. If an earlier claim is being withdrawn, begin first
// waits for the withdrawal.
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

// end records the result of a call that asked for a name. If withdraw is true, the caller must
// withdraw the claim, then call withdrawn. If again is true, another caller has released the name
// in the meantime, and the call must ask again.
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

// withdrawn records that a claim was withdrawn, or that it will end with its holder.
func (c *claims) withdrawn(name claimName, use *claimUse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(use.withdrawing)
	delete(c.names, name)
}

// release records that a caller releases a name. If first is true, the caller must withdraw the
// claim, then call withdrawn. Other callers wait until withdrawing is closed.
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

// claim claims a name by calling take, which may send several requests. If take fails, claim
// withdraws the claim with releaseClaim, unless another caller has the name or is waiting for it.
func (h *Holder) claim(ctx context.Context, name claimName, take func(context.Context, *claimRequest) error, giveBack claimCall) (*claimUse, error) {
	for {
		use, err := h.claims.begin(ctx, name)
		if err != nil {
			return nil, err
		}
		request := &claimRequest{client: h.client}
		err = take(ctx, request)
		withdraw, again := h.claims.end(use, err == nil)
		switch {
		case again:
			continue
		case !withdraw:
			request.settle()
		case errors.Is(err, metasrv.ErrNotHeld), errors.Is(err, metasrv.ErrInvalidArgument): // there is no claim
			request.settle()
			h.claims.withdrawn(name, use)
		default:
			h.abandonClaim(ctx, withdrawal{name, use, request, giveBack})
		}
		return use, err
	}
}

// withdrawal is a claim to withdraw, and the call that withdraws it.
type withdrawal struct {
	name    claimName
	use     *claimUse
	request *claimRequest
	call    claimCall
}

// abandonClaim withdraws a claim after the last call that wanted it has failed.
func (h *Holder) abandonClaim(ctx context.Context, w withdrawal) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.client.cfg.AttemptTimeout)
	defer cancel()
	if err := h.withdraw(ctx, w); err != nil {
		h.client.cfg.Logger.Warn("claim is not withdrawn yet", "holder", h.id, "name", w.name.name, "error", err)
	}
}

// releaseClaim withdraws a claim at the request of a caller. All callers of the holder lose the
// name.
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

// withdraw withdraws a claim. If the request fails, withdraw retries in the background. Otherwise
// the name would stay taken for as long as the holder lives.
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

// withdrawLater retries a withdrawal until it succeeds or ctx ends.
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

// validClaim returns nil while no other holder can have the name.
func (h *Holder) validClaim(name claimName, use *claimUse) error {
	if h.claims.isReleased(use) {
		return metasrv.ErrNotHeld.With("%q was released by holder %d", name.name, h.id)
	}
	return h.Valid()
}
