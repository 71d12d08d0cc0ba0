package cluster

import (
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// writeMemory limits the size of all writes that the frontend holds, in bytes of their rows or
	// of their line protocol. In memory, the rows need up to ten times as much.
	writeMemory = 128 << 20
	// maxReserved is the largest part of the limit that one write occupies. Otherwise, one huge
	// statement would keep out all other writes.
	maxReserved = 32 << 20
	// smallReserved is the maximum size of a write that may use all of the limit, in bytes. Larger
	// writes leave a quarter of the limit to small writes.
	smallReserved = 1 << 20
	// memoryRetryDelay is the shortest retry delay of a write that exceeds the memory budget. The
	// longest delay is twice as long.
	memoryRetryDelay = 2 * time.Second
)

// memoryBudget is the memory budget for writes.
type memoryBudget struct {
	log overloadLog

	mu       sync.Mutex
	reserved int
}

// Reservation is the memory that one write occupies. The caller must call Release.
type Reservation struct {
	memory *memoryBudget
	// bytes is the size of the write, and counted the part of it that counts for the limit.
	bytes, counted int
}

// Reserve returns an empty reservation for a write.
func (c *Cluster) Reserve() *Reservation { return &Reservation{memory: &c.memory} }

// Grow adds bytes to the size of the write. It returns OverloadedError at once if that would exceed
// the memory budget.
func (r *Reservation) Grow(bytes int) error {
	m := r.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	counted, limit := min(r.bytes+bytes, maxReserved), writeMemory
	if counted > smallReserved {
		limit = writeMemory * 3 / 4
	}
	if m.reserved+counted-r.counted > limit {
		m.log.warn("writes are refused: those in progress occupy the memory for writes", "reserved_bytes", m.reserved)
		return &OverloadedError{memoryRetryDelay + rand.N(memoryRetryDelay)}
	}
	m.reserved += counted - r.counted
	r.bytes, r.counted = r.bytes+bytes, counted
	return nil
}

// Release frees the memory. A second call does nothing.
func (r *Reservation) Release() {
	r.memory.mu.Lock()
	defer r.memory.mu.Unlock()
	r.memory.reserved -= r.counted
	r.bytes, r.counted = 0, 0
}
