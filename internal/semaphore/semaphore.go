// Package semaphore provides a weighted semaphore with a bounded queue and a bounded wait. It is
// for admission control: an overloaded member refuses work early, and its callers retry.
package semaphore

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// ErrBusy means that the queue is full, or that the wait has timed out.
var ErrBusy = errors.New("the semaphore is busy")

// Limits configures the capacity, queue length and wait timeout of a Semaphore.
type Limits struct {
	// Capacity is the total weight that callers may hold.
	Capacity int64
	// MaxWaiting is the maximum queue length. 0 means no limit.
	MaxWaiting int64
	// Timeout limits each wait; 0 means no limit. If set, a wait is also capped at half of the
	// context's remaining time, to leave time for the work.
	Timeout time.Duration
}

// Semaphore is a weighted FIFO semaphore with a bounded queue and a bounded wait.
type Semaphore struct {
	limits   Limits
	weighted *semaphore.Weighted
	waiting  atomic.Int64
}

// New returns a semaphore whose whole capacity is free.
func New(limits Limits) *Semaphore {
	return &Semaphore{limits: limits, weighted: semaphore.NewWeighted(limits.Capacity)}
}

// Acquire blocks until it has acquired weight, which must not exceed the capacity. It returns
// ErrBusy if the queue is full or the wait times out, and context.Cause(ctx) if ctx is done.
func (s *Semaphore) Acquire(ctx context.Context, weight int64) error {
	if s.weighted.TryAcquire(weight) {
		return nil
	}
	defer s.waiting.Add(-1)
	if n := s.waiting.Add(1); s.limits.MaxWaiting > 0 && n > s.limits.MaxWaiting {
		return ErrBusy
	}
	return s.AcquireIgnoringQueueLimit(ctx, weight)
}

// AcquireIgnoringQueueLimit is like Acquire, but is exempt from MaxWaiting.
func (s *Semaphore) AcquireIgnoringQueueLimit(ctx context.Context, weight int64) error {
	if s.weighted.TryAcquire(weight) {
		return nil
	}
	if timeout := s.limits.Timeout; timeout > 0 {
		if deadline, ok := ctx.Deadline(); ok {
			timeout = min(timeout, time.Until(deadline)/2)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, ErrBusy)
		defer cancel()
	}
	if s.weighted.Acquire(ctx, weight) != nil {
		return context.Cause(ctx)
	}
	return nil
}

// TryAcquire acquires weight without blocking, and reports whether it succeeded.
func (s *Semaphore) TryAcquire(weight int64) bool { return s.weighted.TryAcquire(weight) }

// Release releases weight, which may be just part of what was acquired.
func (s *Semaphore) Release(weight int64) { s.weighted.Release(weight) }

// Limits returns the limits of the semaphore.
func (s *Semaphore) Limits() Limits { return s.limits }

// QueueLength returns the number of callers that wait in Acquire.
func (s *Semaphore) QueueLength() int64 { return s.waiting.Load() }
