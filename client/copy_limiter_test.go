package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCopiesShareTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l CopyLimiter
		expect := func(want time.Duration) {
			t.Helper()
			began := time.Now()
			var copies sync.WaitGroup
			for range 2 {
				copies.Go(func() {
					if err := l.Wait(t.Context(), 5e6); err != nil {
						t.Error(err)
					}
				})
			}
			copies.Wait()
			if took := time.Since(began); (took - want).Abs() > 3*copyChunkDuration {
				t.Errorf("10 MB took %s, want %s", took, want)
			}
		}
		expect(0)
		l.SetLimit(1e6)
		expect(10 * time.Second)
		time.AfterFunc(2*time.Second, func() { l.SetLimit(0) })
		expect(2 * time.Second)
	})
}

func TestCopyLimitHoldsNearADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l CopyLimiter
		l.SetLimit(1e6)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := l.Wait(ctx, 5e6); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("5 MB within 1 s at 1 MB/s: got %v, want DeadlineExceeded", err)
		}
	})
}
