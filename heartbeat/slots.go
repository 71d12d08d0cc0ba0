package heartbeat

import (
	"context"
	"runtime"
)

// Slots is a FIFO semaphore that limits how many goroutines process heartbeats concurrently. After
// a process pause or a leader change, thousands become runnable at once. Without a limit they would
// starve raft's goroutines, and cost the member its leadership.
//
// A goroutine that holds a slot must not block, except on mutexes that guard pure computation. A
// nil Slots imposes no limit.
type Slots struct{ taken chan struct{} }

// NewSlots returns a semaphore with max(1, n) slots.
func NewSlots(n int) *Slots { return &Slots{taken: make(chan struct{}, max(1, n))} }

// DefaultSlots returns the number of processors minus one, and at least one.
func DefaultSlots() int { return max(1, runtime.GOMAXPROCS(0)-1) }

// Acquire waits for a free slot. If ctx is done first, it returns context.Cause(ctx).
func (s *Slots) Acquire(ctx context.Context) error {
	if s == nil {
		return nil
	}
	select {
	case s.taken <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Release frees a slot.
func (s *Slots) Release() {
	if s != nil {
		<-s.taken
	}
}
