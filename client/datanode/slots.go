package datanode

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// writesPerCore limits the writes that compute at once, for leaders and for followers each.
	// Hundreds would keep the heartbeats from the processor.
	writesPerCore = 4
	// A write gives up its slot after minSlotTime if goroutines wait less than maxRunDelay for the
	// processor, because it then waits for the disk. It always does so after maxSlotTime.
	minSlotTime, maxSlotTime = 2 * time.Millisecond, time.Second
	maxRunDelay              = 5 * time.Millisecond
	// idleSlotTime replaces minSlotTime if nobody waits for a slot. So most timers never fire.
	idleSlotTime = 50 * time.Millisecond
)

// awaitSlot takes one of slots until release is called. After limit, it calls onLate, and then
// releases the slot early. It takes none if ctx is done first.
func awaitSlot(ctx context.Context, slots *semaphore.Weighted, limit time.Duration, onLate func(released *atomic.Bool)) (release func()) {
	if slots.Acquire(ctx, 1) != nil {
		return func() {}
	}
	var released atomic.Bool
	releaseOnce := func() {
		if !released.Swap(true) {
			slots.Release(1)
		}
	}
	late := time.AfterFunc(limit, func() {
		onLate(&released)
		releaseOnce()
	})
	return func() {
		late.Stop()
		releaseOnce()
	}
}

// awaitWriteSlot delays a write while the processor is busy with other writes. slots may be nil.
func awaitWriteSlot(ctx context.Context, slots *semaphore.Weighted) (release func()) {
	if slots == nil {
		return func() {}
	}
	limit := minSlotTime
	if slots.TryAcquire(1) {
		slots.Release(1)
		limit = idleSlotTime
	}
	return awaitSlot(ctx, slots, limit, func(released *atomic.Bool) {
		for began := time.Now(); !released.Load() && time.Since(began) < maxSlotTime; {
			if runDelay() < maxRunDelay {
				return
			}
		}
	})
}

// runDelay measures how long a goroutine waits for the processor.
func runDelay() time.Duration {
	began := time.Now()
	runtime.Gosched()
	return time.Since(began)
}
