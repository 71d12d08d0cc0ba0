package raftfsm

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/raftfsm/internal/clock"
)

// freshnessTracker records when the state was last confirmed to be current.
type freshnessTracker struct {
	confirmedAt atomic.Pointer[clock.Instant]
}

// record notes that the state contains every command acknowledged before the given instant.
func (f *freshnessTracker) record(at *clock.Instant) {
	for {
		old := f.confirmedAt.Load()
		if old != nil && !at.After(old.Time) || f.confirmedAt.CompareAndSwap(old, at) {
			return
		}
	}
}

// age returns an upper bound for the staleness of the state. It returns false if that is not known.
func (f *freshnessTracker) age(now clock.Instant) (time.Duration, bool) {
	complete := f.confirmedAt.Load()
	if complete == nil {
		return 0, false
	}
	return now.Since(*complete), true
}

// staleness returns an upper bound for the staleness of this member's state, or false if none is
// known.
func (ri *readIndex) staleness() (time.Duration, bool) { return ri.freshness.age(clock.Now()) }

// runPeriodicBarriers periodically runs a read barrier, so that the staleness reported by Node.Age
// stays low even without linearizable reads.
func (ri *readIndex) runPeriodicBarriers(ctx context.Context) {
	interval := ri.timing.Fresh
	if interval == 0 {
		return
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		if age, known := ri.staleness(); !known || age >= interval/2 {
			bounded, cancel := context.WithTimeout(ctx, interval)
			_ = ri.barrier(bounded) // on failure, the reported staleness just grows
			cancel()
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}
