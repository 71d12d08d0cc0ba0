package cluster

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// maxReservationBytes limits the memory for the body and the rows of one write.
	maxReservationBytes = 256 << 20
	// maxSendingBytes limits the memory for the requests that one write has in progress.
	maxSendingBytes = 32 << 20
	// largeWritesLimit is the part of the budget that large reservations may use.
	largeWritesLimit = maxReservationBytes + maxSendingBytes
	// writeMemoryLimit is the memory budget of all writes, in bytes.
	writeMemoryLimit = largeWritesLimit + 32<<20
	// smallReservationBytes is the size up to which a reservation counts as small.
	smallReservationBytes = 4 << 20
	// memoryRetryDelay is the base retry delay for a write that exceeds the memory budget. Jitter
	// adds up to 100%.
	memoryRetryDelay = 2 * time.Second
)

// ErrWriteTooLarge means that a write would exceed the memory budget even without other writes.
var ErrWriteTooLarge = fmt.Errorf("the write needs more than %d bytes of memory", maxReservationBytes)

// memoryBudget tracks the total size of buffered writes, to enforce writeMemoryLimit.
type memoryBudget struct {
	log overloadLog

	mu       sync.Mutex
	reserved int
}

// Reservation is one write's share of the memory budget. The caller must call Release.
type Reservation struct {
	memory *memoryBudget
	bytes  int
}

// Reserve returns an empty reservation for a write.
func (c *Cluster) Reserve() *Reservation { return &Reservation{memory: &c.memory} }

// Grow adds bytes to the reservation, or frees them if bytes is negative. It returns
// OverloadedError or ErrWriteTooLarge at once if that would exceed the memory budget.
func (r *Reservation) Grow(bytes int) error {
	m := r.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	limit := writeMemoryLimit
	switch {
	case r.bytes+bytes > maxReservationBytes:
		return ErrWriteTooLarge
	case r.bytes+bytes > smallReservationBytes:
		limit = largeWritesLimit
	}
	if bytes > 0 && m.reserved+bytes > limit {
		m.log.warn("writes are refused: those in progress occupy the memory for writes", "reserved_bytes", m.reserved)
		return &OverloadedError{memoryRetryDelay + rand.N(memoryRetryDelay)}
	}
	m.reserved += bytes
	r.bytes += bytes
	return nil
}

// Release frees the memory. A second call does nothing.
func (r *Reservation) Release() {
	r.memory.mu.Lock()
	defer r.memory.mu.Unlock()
	r.memory.reserved -= r.bytes
	r.bytes = 0
}
