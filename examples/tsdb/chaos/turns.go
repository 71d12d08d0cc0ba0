package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
)

const (
	// waiters is how many clients compete for the lock, and how many compete for the office. Only
	// one of them has it, and the others wait.
	waiters = 3
	// turnLasts is how long a client keeps the lock or the office.
	turnLasts = 200 * time.Millisecond
	// holderTTL is longer than any outage of metasrv, so no holder expires.
	holderTTL = time.Minute
	// turnTimeout is long enough for all other clients to have their turns, despite all faults.
	turnTimeout = 2 * time.Minute
)

// turns checks that only one client at a time has a lock or an office.
type turns struct {
	what string
	// patient means that clients try again if metasrv doesn't answer in time.
	patient bool

	// restores counts the beginnings and the ends of restores, so it is odd during one.
	restores atomic.Int64

	mu     sync.Mutex
	holder uint64
	token  uint64
	count  int
}

// held is a lock or an office.
type held interface{ FencingToken() uint64 }

// errTurn means that a client has got a turn that it must not have.
var errTurn = errors.New("a wrong turn")

// begin records that a holder has got its turn. It returns an error if another holder still has its
// turn, or if the fencing token has not risen.
func (t *turns) begin(holder, token uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, last := t.holder, t.token
	t.holder, t.token = holder, token
	t.count++
	switch {
	case before != 0:
		return fmt.Errorf("%w: holders %d and %d have the %s at the same time", errTurn, before, holder, t.what)
	case token <= last:
		return fmt.Errorf("%w: holder %d has the %s under the fencing token %d, after %d", errTurn, holder, t.what, token, last)
	}
	return nil
}

// end records that a turn is over. It must be called before another holder can get its turn.
func (t *turns) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.holder = 0
}

func (t *turns) taken() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count
}

// excuse lets clients get errors until done is called, because a restore ends all holders.
func (t *turns) excuse() (done func()) {
	t.restores.Add(1)
	return func() { t.restores.Add(1) }
}

// take lets one client take turns until ctx ends. The client library must hide all faults of
// metasrv, so any error is a violation, unless t is patient or a backup is restored.
func (t *turns) take(ctx context.Context, cl *client.Client, claim func(context.Context, *client.Holder) (held, error), violated func(error)) {
	for ctx.Err() == nil {
		before := t.restores.Load()
		err := t.takeOne(ctx, cl, claim)
		excused := t.patient || before%2 == 1 || t.restores.Load() != before
		if err != nil && ctx.Err() == nil && (!excused || errors.Is(err, errTurn)) {
			violated(fmt.Errorf("a client that wants the %s: %w", t.what, err))
		}
	}
}

func (t *turns) takeOne(ctx context.Context, cl *client.Client, claim func(context.Context, *client.Holder) (held, error)) (err error) {
	limited, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	h, err := cl.OpenHolder(limited, client.HolderConfig{TTL: holderTTL, Name: "chaos"})
	if err != nil {
		return err
	}
	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), statementTimeout)
		defer cancel()
		if closeErr := h.Close(closing); err == nil {
			err = closeErr
		}
	}()
	has, err := claim(limited, h)
	if err != nil {
		return err
	}
	defer t.end()
	if err := t.begin(h.ID(), has.FencingToken()); err != nil {
		return err
	}
	loadgen.Sleep(ctx, turnLasts)
	return nil
}

func claimLock(ctx context.Context, h *client.Holder) (held, error) { return h.Lock(ctx, "chaos") }

func claimOffice(ctx context.Context, h *client.Holder) (held, error) {
	return h.Campaign(ctx, "chaos", nil)
}
