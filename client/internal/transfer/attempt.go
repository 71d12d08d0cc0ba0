package transfer

import (
	"context"
	"sync"
	"time"
)

// softContext adds a deadline that an Attempt may outlast to the caller's context. Most calls end
// with their first attempt, so it starts its timer only for a caller of Done or AfterFunc.
type softContext struct {
	context.Context
	deadline time.Time

	mu sync.Mutex
	// limited is nil until the timer has started. released is true after the CancelFunc.
	limited  context.Context
	cancel   context.CancelFunc
	released bool
}

// WithSoftTimeout is like context.WithTimeout, but an Attempt that advances may outlast it.
func WithSoftTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	c := &softContext{Context: ctx, deadline: time.Now().Add(timeout)}
	if end, limited := ctx.Deadline(); limited && end.Before(c.deadline) {
		c.deadline = end
	}
	return c, c.release
}

// WithDefaultTimeout is WithSoftTimeout, but ignores timeout if ctx has a deadline.
func WithDefaultTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if end, limited := ctx.Deadline(); limited {
		return &softContext{Context: ctx, deadline: end, limited: ctx}, func() {}
	}
	return WithSoftTimeout(ctx, timeout)
}

func (c *softContext) Deadline() (time.Time, bool) { return c.deadline, true }

func (c *softContext) Done() <-chan struct{} { return c.start().Done() }

func (c *softContext) Err() error {
	c.mu.Lock()
	isIdle := c.limited == nil && !c.released
	c.mu.Unlock()
	if isIdle && c.Context.Err() == nil && time.Now().Before(c.deadline) {
		return nil
	}
	return c.start().Err()
}

// AfterFunc spares each derived context a goroutine.
func (c *softContext) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.start(), f) }

// start returns the context that ends at the deadline.
func (c *softContext) start() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.limited == nil {
		c.limited, c.cancel = context.WithDeadline(c.Context, c.deadline)
		if c.released {
			c.cancel()
		}
	}
	return c.limited
}

func (c *softContext) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.released = true
	if c.cancel != nil {
		c.cancel()
	}
}

// Attempt returns the context for one attempt of a call. If ctx itself has a soft timeout, it is
// like WithIdleTimeout, with extra time for the replication of a large request. It then adds no
// deadline, which gRPC would have the server enforce. Otherwise it is context.WithTimeout.
func Attempt(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	soft, ok := ctx.(*softContext)
	if !ok || ctx.Err() != nil {
		return context.WithTimeout(ctx, timeout)
	}
	c := &idleContext{Context: soft.Context}
	c.watchdog.replicates = true
	c.watchdog.workDeadline = soft.deadline
	return c.start(min(timeout, time.Until(soft.deadline)))
}
