package timing

import (
	"container/list"
	"context"
	"runtime"
	"sync"
	"time"
)

// Slots is a semaphore that limits how many goroutines process heartbeats concurrently. After a
// process pause or a leader change, thousands become runnable at once. Without a limit they would
// starve raft's goroutines, and cost the member its leadership. Waiters of the same priority are
// served in order.
//
// A goroutine that holds a slot must not block, except on mutexes that guard pure computation. A
// nil Slots imposes no limit.
type Slots struct {
	mu   sync.Mutex
	free int
	// waiters holds a queue of channels for each priority. Closing a channel passes a slot on.
	waiters [LowPriority + 1]list.List
	// lowServedAt is when a waiter with LowPriority last got a slot.
	lowServedAt time.Time
}

// maxLowPriorityPause is how long waiters with HighPriority can keep all others from a slot.
const maxLowPriorityPause = 100 * time.Millisecond

// Priority orders the goroutines that wait for a slot.
type Priority int

const (
	// HighPriority is the priority of Slots.Acquire.
	HighPriority Priority = iota
	// LowPriority gets a slot if no goroutine with HighPriority waits, or after
	// maxLowPriorityPause.
	LowPriority
)

// NewSlots returns a semaphore with max(1, n) slots.
func NewSlots(n int) *Slots { return &Slots{free: max(1, n)} }

// DefaultSlots returns the number of processors minus one, and at least one.
func DefaultSlots() int { return max(1, runtime.GOMAXPROCS(0)-1) }

// Acquire waits for a free slot. If ctx is done first, it returns context.Cause(ctx).
func (s *Slots) Acquire(ctx context.Context) error { return AcquireSlot(ctx, s, HighPriority) }

// AcquireSlot is [Slots.Acquire] with a priority.
func AcquireSlot(ctx context.Context, s *Slots, p Priority) error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	if s.free > 0 {
		s.free--
		s.mu.Unlock()
		return nil
	}
	ready := make(chan struct{})
	waiter := s.waiters[p].PushBack(ready)
	s.mu.Unlock()
	select {
	case <-ready:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-ready:
		return nil
	default:
		s.waiters[p].Remove(waiter)
		return context.Cause(ctx)
	}
}

// Release frees a slot.
func (s *Slots) Release() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	queue := &s.waiters[HighPriority]
	if low := &s.waiters[LowPriority]; low.Len() > 0 && (queue.Len() == 0 || time.Since(s.lowServedAt) >= maxLowPriorityPause) {
		queue, s.lowServedAt = low, time.Now()
	}
	if queue.Len() > 0 {
		close(queue.Remove(queue.Front()).(chan struct{}))
		return
	}
	s.free++
}
