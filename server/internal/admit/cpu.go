package admit

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// timeSlice is how long an expensive call runs before Yield lets the next one run.
	timeSlice = time.Millisecond
	// slotTimeout is when a call loses its slot if it doesn't yield. So a call that blocks can't
	// stop the others.
	slotTimeout = 100 * time.Millisecond
)

// CPULimiter runs expensive calls in round-robin order, on a limited number of processors. Go's
// scheduler has no priorities: a small request waits 10 ms for each busy goroutine, in each of its
// steps. A call counts as expensive from its first Yield.
type CPULimiter struct {
	slots chan struct{}
	// slices counts the time slices that have begun.
	slices atomic.Int64
}

// NewCPULimiter returns a limiter that leaves at least half of the processors to other work, unless
// there is only one.
func NewCPULimiter(processors int) *CPULimiter {
	return &CPULimiter{slots: make(chan struct{}, max(1, processors/2))}
}

// WithCall returns the context for one call. Only the goroutine of that call may pass the context
// to Yield and ReleaseCPU. It must call ReleaseCPU at the end.
func (l *CPULimiter) WithCall(ctx context.Context) context.Context {
	return &limitedCall{Context: ctx, CPULimiter: l}
}

// limitedCall is the context of a call, with its state in the CPULimiter.
type limitedCall struct {
	context.Context
	*CPULimiter
	sliceEnd time.Time
	// expiry frees the slot after slotTimeout. It is nil before Yield and after ReleaseCPU.
	expiry *time.Timer
}

type limitedCallKey struct{}

// Value implements context.Context.
func (c *limitedCall) Value(key any) any {
	if key == (limitedCallKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// Yield waits for the call's next time slice, unless the current one has time left. Call it before
// and during long computations, without holding a mutex. It fails only if ctx is done. It doesn't
// wait if ctx belongs to no CPULimiter.
func Yield(ctx context.Context) error {
	c, ok := ctx.Value(limitedCallKey{}).(*limitedCall)
	if !ok || c.expiry != nil && time.Now().Before(c.sliceEnd) {
		return context.Cause(ctx)
	}
	ReleaseCPU(ctx)
	queuedAt, before := time.Now(), c.slices.Load()
	select {
	case c.slots <- struct{}{}:
		// Beside calls that can't yield as often, take half of their mean slice, so as not to
		// starve.
		slice := max(timeSlice, time.Since(queuedAt)/time.Duration(2*(c.slices.Add(1)-before)))
		runtime.Gosched() // a woken goroutine would overtake all runnable ones
		c.sliceEnd, c.expiry = time.Now().Add(slice), time.AfterFunc(slotTimeout, func() { <-c.slots })
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// ReleaseCPU ends the call's time slice, if it has one. Call it before a wait.
func ReleaseCPU(ctx context.Context) {
	if c, ok := ctx.Value(limitedCallKey{}).(*limitedCall); ok && c.expiry != nil {
		if c.expiry.Stop() {
			<-c.slots
		}
		c.expiry = nil
	}
}
