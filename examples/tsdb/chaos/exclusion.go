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
	// waiters is how many clients compete for the lock, and how many for the election.
	waiters = 3
	// holdTime is how long a client keeps the lock or the leadership.
	holdTime = 200 * time.Millisecond
	// holderTTL is longer than any outage of metasrv, so no holder expires.
	holderTTL = time.Minute
	// acquireTimeout is long enough to wait for all other clients, despite all faults.
	acquireTimeout = 2 * time.Minute
)

// exclusionCheck checks mutual exclusion for a lock or an election.
type exclusionCheck struct {
	what string
	// retryTimeouts means that clients try again if metasrv doesn't respond in time.
	retryTimeouts bool

	// restores counts the beginnings and the ends of restores, so it is odd during one.
	restores atomic.Int64

	mu     sync.Mutex
	holder uint64
	token  uint64
	count  int
}

// claim is an acquired lock or a won election.
type claim interface{ FencingToken() uint64 }

// errExclusion means that mutual exclusion was violated.
var errExclusion = errors.New("mutual exclusion is violated")

// begin records an acquisition. It returns an error if another holder hasn't released its claim, or
// if the fencing token has not risen.
func (t *exclusionCheck) begin(holder, token uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, last := t.holder, t.token
	t.holder, t.token = holder, token
	t.count++
	switch {
	case before != 0:
		return fmt.Errorf("%w: holders %d and %d have the %s at the same time", errExclusion, before, holder, t.what)
	case token <= last:
		return fmt.Errorf("%w: holder %d has the %s under the fencing token %d, after %d", errExclusion, holder, t.what, token, last)
	}
	return nil
}

// end records a release. It must be called before another holder can acquire the claim.
func (t *exclusionCheck) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.holder = 0
}

func (t *exclusionCheck) acquisitions() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count
}

// allowErrors accepts errors of clients until done is called, because a restore ends all holders.
func (t *exclusionCheck) allowErrors() (done func()) {
	t.restores.Add(1)
	return func() { t.restores.Add(1) }
}

// compete lets one client acquire and release the claim until ctx ends. The client library must
// hide all faults of metasrv. So any error is a violation, except with retryTimeouts or during a
// restore.
func (t *exclusionCheck) compete(ctx context.Context, cl *client.Client, claim func(context.Context, *client.Holder) (claim, error), violated func(error)) {
	for ctx.Err() == nil {
		before := t.restores.Load()
		err := t.acquireOnce(ctx, cl, claim)
		excused := t.retryTimeouts || before%2 == 1 || t.restores.Load() != before
		if err != nil && ctx.Err() == nil && (!excused || errors.Is(err, errExclusion)) {
			violated(fmt.Errorf("a client that wants the %s: %w", t.what, err))
		}
	}
}

func (t *exclusionCheck) acquireOnce(ctx context.Context, cl *client.Client, claim func(context.Context, *client.Holder) (claim, error)) (err error) {
	limited, cancel := context.WithTimeout(ctx, acquireTimeout)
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
	loadgen.Sleep(ctx, holdTime)
	return nil
}

func claimLock(ctx context.Context, h *client.Holder) (claim, error) { return h.Lock(ctx, "chaos") }

func claimElection(ctx context.Context, h *client.Holder) (claim, error) {
	return h.Campaign(ctx, "chaos", nil)
}
