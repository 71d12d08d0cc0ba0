package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
)

const (
	// defaultWriteMemory is the default of Config.WriteMemory.
	defaultWriteMemory = 256 << 20
	// maxSendingBytes limits the memory for the requests that one write has in progress.
	maxSendingBytes = 32 << 20
	// smallWritesBytes is the part of the budget that is kept for small reservations.
	smallWritesBytes = 32 << 20
	// smallReservationBytes is the size up to which a reservation counts as small.
	smallReservationBytes = 4 << 20
	// memoryRetryDelay is the base retry delay for a write that exceeds the memory budget. Jitter
	// adds up to 100%.
	memoryRetryDelay = 2 * time.Second
)

// ErrWriteTooLarge means that a write would exceed the memory budget even without other writes.
var ErrWriteTooLarge = errors.New("the write needs too much memory")

// memoryBudget tracks the total size of buffered writes.
type memoryBudget struct {
	log overloadLog

	mu       sync.Mutex
	reserved int
}

// Reservation is one write's share of the memory budget. The caller must call Release.
type Reservation struct {
	memory          *memoryBudget
	bytes, maxBytes int
}

// Reserve returns an empty reservation for a write.
func (c *Cluster) Reserve() *Reservation {
	r := &Reservation{memory: &c.memory, maxBytes: defaultWriteMemory}
	if c.cfg.WriteMemory != nil {
		r.maxBytes = int(min(max(c.cfg.WriteMemory.WriteLimit(), maxSendingBytes), sparse.MaxMemoryBytes))
	}
	return r
}

// Grow adds bytes to the reservation, or frees them if bytes is negative. It returns
// OverloadedError or ErrWriteTooLarge at once if that would exceed the memory budget.
func (r *Reservation) Grow(bytes int) error {
	m := r.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	limit := r.maxBytes + maxSendingBytes
	switch {
	case r.bytes+bytes > r.maxBytes:
		return fmt.Errorf("%w (more than %d bytes, see --max-sql-memory)", ErrWriteTooLarge, r.maxBytes)
	case r.bytes+bytes <= smallReservationBytes:
		limit += smallWritesBytes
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
