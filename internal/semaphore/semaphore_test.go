package semaphore

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Limits{Capacity: 3, MaxWaiting: 2})
		s.TryAcquire(3)
		results := make(chan error)
		for _, acquire := range []func(context.Context, int64) error{s.Acquire, s.Acquire, s.AcquireIgnoringQueueLimit} {
			go func() { results <- acquire(t.Context(), 1) }()
			synctest.Wait()
		}
		if err := s.Acquire(t.Context(), 1); !errors.Is(err, ErrBusy) || s.QueueLength() != 2 {
			t.Errorf("with a full queue: %v, and %d wait", err, s.QueueLength())
		}
		s.Release(3)
		if err := errors.Join(<-results, <-results, <-results); err != nil || s.QueueLength() != 0 || s.TryAcquire(1) {
			t.Errorf("the waiting callers don't hold the capacity: %v, and %d wait", err, s.QueueLength())
		}
	})
}

func TestWaitIsBounded(t *testing.T) {
	for _, c := range []struct {
		timeout, deadline, wait time.Duration
		want                    error
	}{
		{time.Second, time.Minute, time.Second, ErrBusy},
		{time.Hour, time.Minute, 30 * time.Second, ErrBusy},
		{0, time.Minute, time.Minute, context.DeadlineExceeded},
		{time.Second, 0, 0, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, began := New(Limits{Capacity: 1, Timeout: c.timeout}), time.Now()
			s.TryAcquire(1)
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			if err := s.Acquire(ctx, 1); !errors.Is(err, c.want) || time.Since(began) != c.wait {
				t.Errorf("%+v: %v after %s", c, err, time.Since(began))
			}
		})
	}
}
