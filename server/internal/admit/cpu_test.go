package admit

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestExpensiveCallsAlternate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, order := NewCPULimiter(2), ""
		var calls sync.WaitGroup
		for _, name := range []string{"a", "b", "c"} {
			calls.Go(func() {
				ctx := l.WithCall(t.Context())
				defer ReleaseCPU(ctx)
				for range 4 {
					if err := Yield(ctx); err != nil {
						t.Error(err)
					}
					order += name
					time.Sleep(timeSlice / 2)
				}
			})
			synctest.Wait()
		}
		calls.Wait()
		if want := "aabbccaabbcc"; order != want {
			t.Errorf("the calls ran in the order %s, want %s", order, want)
		}
	})
}

func TestBlockedCallLosesItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, began := NewCPULimiter(1), time.Now()
		blocked, next := l.WithCall(t.Context()), l.WithCall(t.Context())
		if err := errors.Join(Yield(blocked), Yield(next)); err != nil || time.Since(began) != slotTimeout {
			t.Errorf("the next call ran after %s, want %s: %v", time.Since(began), slotTimeout, err)
		}
		defer ReleaseCPU(next)
		ReleaseCPU(blocked) // must not free the slot of next
		ctx, cancel := context.WithTimeout(l.WithCall(t.Context()), slotTimeout/2)
		defer cancel()
		if err := Yield(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a third call ended with %v, want a timeout", err)
		}
	})
}
