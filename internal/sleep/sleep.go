// Package sleep provides a sleep that a context can interrupt.
package sleep

import (
	"context"
	"iter"
	"time"
)

// For waits for d. It returns false if ctx is done by then.
func For(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// Every yields the ticks of a time.Ticker until ctx is done. The first tick comes one period after
// the loop has begun.
func Every(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return ticks(ctx, period, false)
}

// NowAndEvery is like Every, but first yields the current time, even if ctx is done.
func NowAndEvery(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return ticks(ctx, period, true)
}

func ticks(ctx context.Context, period time.Duration, atOnce bool) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		ticker := time.NewTicker(period)
		defer ticker.Stop()
		if atOnce && !yield(time.Now()) {
			return
		}
		for {
			select {
			case <-ctx.Done():
				return
			case now := <-ticker.C:
				if !yield(now) {
					return
				}
			}
		}
	}
}
