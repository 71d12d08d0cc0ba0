package sleep

import (
	"context"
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
