package cluster

import (
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// writeMemoryLimit limits the total payload (rows or line protocol) of buffered writes, in
	// bytes. The actual heap usage can be ten times higher.
	writeMemoryLimit = 128 << 20
	// maxReservationBytes caps how many bytes of one write count against the memory budget, so that
	// one huge statement can't block all other writes.
	maxReservationBytes = 32 << 20
	// smallReservationBytes is the size in bytes up to which a write counts as small. The last
	// quarter of the memory budget is reserved for small writes.
	smallReservationBytes = 1 << 20
	// memoryRetryDelay is the base retry delay for a write that exceeds the memory budget. Jitter
	// adds up to 100%.
	memoryRetryDelay = 2 * time.Second
)

// memoryBudget tracks the total size of buffered writes, to enforce writeMemoryLimit.
type memoryBudget struct {
	log overloadLog

	mu       sync.Mutex
	reserved int
}

// Reservation is one write's share of the memory budget. The caller must call Release.
type Reservation struct {
	memory *memoryBudget
	// bytes is the size of the write. charged is the amount counted against the budget, at most
	// maxReservationBytes.
	bytes, charged int
}

// Reserve returns an empty reservation for a write.
func (c *Cluster) Reserve() *Reservation { return &Reservation{memory: &c.memory} }

// Grow adds bytes to the size of the write. It returns OverloadedError at once if that would exceed
// the memory budget.
func (r *Reservation) Grow(bytes int) error {
	m := r.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	counted, limit := min(r.bytes+bytes, maxReservationBytes), writeMemoryLimit
	if counted > smallReservationBytes {
		limit = writeMemoryLimit * 3 / 4
	}
	if m.reserved+counted-r.charged > limit {
		m.log.warn("writes are refused: those in progress occupy the memory for writes", "reserved_bytes", m.reserved)
		return &OverloadedError{memoryRetryDelay + rand.N(memoryRetryDelay)}
	}
	m.reserved += counted - r.charged
	r.bytes, r.charged = r.bytes+bytes, counted
	return nil
}

// Release frees the memory. A second call does nothing.
func (r *Reservation) Release() {
	r.memory.mu.Lock()
	defer r.memory.mu.Unlock()
	r.memory.reserved -= r.charged
	r.bytes, r.charged = 0, 0
}
