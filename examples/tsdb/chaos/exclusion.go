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
	// numContenders is the number of clients that compete for the lock, and also the number of
	// candidates in the election.
	numContenders = 3
	// holdTime is how long a client keeps the lock or the leadership.
	holdTime = 200 * time.Millisecond
	// holderTTL is the TTL of the lock sessions. It exceeds any injected metasrv outage, so that
	// none expires.
	holderTTL = time.Minute
	// acquireTimeout limits one acquisition. It allows for queueing behind all other clients during
	// faults.
	acquireTimeout = 2 * time.Minute
)

// mutualExclusionChecker checks mutual exclusion for a lock or an election.
type mutualExclusionChecker struct {
	resourceName string
	// retryTimeouts makes clients retry after errors such as timeouts, without reporting a
	// violation.
	retryTimeouts bool

	// restores is incremented at the start and at the end of each restore, so it is odd during a
	// restore.
	restores atomic.Int64

	mu     sync.Mutex
	holder uint64
	token  uint64
	count  int
}

// claim is an acquired lock or a won election.
type claim interface{ FencingToken() uint64 }

// errExclusionViolated means that mutual exclusion was violated.
var errExclusionViolated = errors.New("mutual exclusion is violated")

// recordAcquire records that holder has acquired the lock or won the election. It fails if the
// previous holder hasn't released it, or if the fencing token has not increased.
func (t *mutualExclusionChecker) recordAcquire(holder, token uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, last := t.holder, t.token
	t.holder, t.token = holder, token
	t.count++
	switch {
	case before != 0:
		return fmt.Errorf("%w: holders %d and %d have the %s at the same time", errExclusionViolated, before, holder, t.resourceName)
	case token <= last:
		return fmt.Errorf("%w: holder %d has the %s under the fencing token %d, after %d", errExclusionViolated, holder, t.resourceName, token, last)
	}
	return nil
}

// recordRelease records a release. Call it before the actual release, so that the next holder can't
// be recorded first.
func (t *mutualExclusionChecker) recordRelease() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.holder = 0
}

func (t *mutualExclusionChecker) acquisitions() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count
}

// allowErrors tolerates client errors until done is called. Use it around a restore, which
// invalidates all lock sessions.
func (t *mutualExclusionChecker) allowErrors() (done func()) {
	t.restores.Add(1)
	return func() { t.restores.Add(1) }
}

// runContender acquires and releases the lock or leadership in a loop until ctx is done. The client
// library must mask metasrv faults, so any error is a violation, except with retryTimeouts or
// during a restore.
func (t *mutualExclusionChecker) runContender(ctx context.Context, cl *client.Client, claim func(context.Context, *client.Holder) (claim, error), onViolation func(error)) {
	for ctx.Err() == nil {
		before := t.restores.Load()
		err := t.acquireOnce(ctx, cl, claim)
		excused := t.retryTimeouts || before%2 == 1 || t.restores.Load() != before
		if err != nil && ctx.Err() == nil && (!excused || errors.Is(err, errExclusionViolated)) {
			onViolation(fmt.Errorf("a client that wants the %s: %w", t.resourceName, err))
		}
	}
}

func (t *mutualExclusionChecker) acquireOnce(ctx context.Context, cl *client.Client, claim func(context.Context, *client.Holder) (claim, error)) (err error) {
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
	defer t.recordRelease()
	if err := t.recordAcquire(h.ID(), has.FencingToken()); err != nil {
		return err
	}
	loadgen.Sleep(ctx, holdTime)
	return nil
}

func acquireLock(ctx context.Context, h *client.Holder) (claim, error) { return h.Lock(ctx, "chaos") }

func winElection(ctx context.Context, h *client.Holder) (claim, error) {
	return h.Campaign(ctx, "chaos", nil)
}
