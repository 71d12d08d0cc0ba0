package sleep

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		for i, step := range []struct {
			sleep, takes time.Duration
			completes    bool
		}{
			{0, 0, true},
			{time.Second, time.Second, true},
			{time.Hour, 2 * time.Second, false},
			{0, 0, false},
		} {
			began := time.Now()
			if got := For(ctx, step.sleep); got != step.completes || time.Since(began) != step.takes {
				t.Errorf("step %d returns %t after %s, want %t after %s", i, got, time.Since(began), step.completes, step.takes)
			}
		}
	})
}

func TestEvery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		began := time.Now()
		var got []time.Duration
		for now := range Every(ctx, 2*time.Second) {
			got = append(got, now.Sub(began))
			time.Sleep(time.Second / 2) // work doesn't delay the next tick
		}
		want := []time.Duration{2 * time.Second, 4 * time.Second, 6 * time.Second}
		if !slices.Equal(got, want) || time.Since(began) != 7*time.Second {
			t.Errorf("ticks at %v and the end at %s, want %v and 7s", got, time.Since(began), want)
		}
		for range Every(t.Context(), time.Second) {
			break // a further tick would panic
		}
	})
}

func TestNowAndEvery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		// The second loop begins when ctx is done.
		for _, want := range [][]time.Duration{{0, 2 * time.Second}, {0}} {
			began := time.Now()
			var got []time.Duration
			for now := range NowAndEvery(ctx, 2*time.Second) {
				got = append(got, now.Sub(began))
				time.Sleep(time.Second / 2)
			}
			if !slices.Equal(got, want) {
				t.Errorf("ticks at %v, want %v", got, want)
			}
		}
		for range NowAndEvery(t.Context(), time.Second) {
			break // a further tick would panic
		}
	})
}
