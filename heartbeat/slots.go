package heartbeat

import (
	"context"
	"runtime"
)

// Slots is a semaphore that limits the number of goroutines that work on heartbeats at the same
// time. After a pause of the process, or a change of the metasrv leader, thousands of them are
// ready to run. Raft's own goroutines would then run so late that the member loses its leadership.
// Goroutines get slots in FIFO order.
//
// While it holds a slot, a goroutine must not wait for anything except locks that are held only for
// computing. A nil Slots sets no limit.
type Slots struct{ taken chan struct{} }

// NewSlots returns Slots for n goroutines, and at least one.
func NewSlots(n int) *Slots { return &Slots{taken: make(chan struct{}, max(1, n))} }

// DefaultSlots returns the number of processors minus one, and at least one.
func DefaultSlots() int { return max(1, runtime.GOMAXPROCS(0)-1) }

// Acquire waits for a free slot. It returns the cause if ctx ends first.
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
