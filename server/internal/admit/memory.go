package admit

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/semaphore"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

const (
	// StreamWindow is the number of bytes of a request that a client may send before the member
	// reads the request. It is the smallest window of gRPC.
	StreamWindow = 64 << 10
	// SmallRequest is the largest size in bytes of a request that is always received. The limit of
	// requests in flight bounds the memory for small requests.
	SmallRequest = 4 << 10
	// memoryTimeout limits how long a request waits for memory.
	memoryTimeout = 10 * time.Second
	// retryInterval is the time between the retries of two refused requests, and maxRetryDelay the
	// longest time until a retry.
	retryInterval, maxRetryDelay = 5 * time.Millisecond, 5 * time.Second
)

// MemoryBudget limits the memory for large requests that arrive or are being handled.
type MemoryBudget struct {
	// bytes is replaced when the limit changes.
	bytes   atomic.Pointer[semaphore.Semaphore]
	retries retrySchedule
	refused *prometheus.CounterVec
}

// Set changes the limit, and how long a request may wait. 0 bytes mean no limit. Requests keep the
// memory that they have reserved.
func (m *MemoryBudget) Set(bytes uint64, timeout time.Duration) {
	// gRPC has received the first StreamWindow bytes of each waiting request. Together, these bytes
	// may take as much memory as the budget itself.
	limits := semaphore.Limits{Capacity: int64(bytes), MaxWaiting: int64(bytes / StreamWindow), Timeout: timeout}
	if current := m.bytes.Load(); current == nil || current.Limits() != limits {
		m.bytes.Store(semaphore.New(limits))
	}
}

// Reservation is the part of a budget that a request holds. The zero value holds nothing.
type Reservation struct {
	budget *semaphore.Semaphore
	bytes  int64
}

// Shrink releases the memory above this number of bytes.
func (r *Reservation) Shrink(bytes int) {
	if surplus := r.bytes - int64(bytes); surplus > 0 {
		r.budget.Release(surplus)
		r.bytes -= surplus
	}
}

// Contended reports whether other requests wait for memory, under the current limit or under the
// limit at the time of r.
func (m *MemoryBudget) Contended(r Reservation) bool {
	return m.bytes.Load().Waiting() > 0 || r.budget != nil && r.budget.Waiting() > 0
}

// Reserve waits for memory for a request. A request above the limit gets the whole budget. The
// error is ErrOverloaded if the wait times out, or if too many requests wait.
func (m *MemoryBudget) Reserve(ctx context.Context, bytes int) (Reservation, error) {
	budget := m.bytes.Load()
	limit := budget.Limits().Capacity
	if limit == 0 {
		return Reservation{}, nil
	}
	r := Reservation{budget, min(int64(bytes), limit)}
	if budget.Acquire(ctx, r.bytes) == nil {
		return r, nil
	}
	if ctx.Err() != nil {
		return Reservation{}, context.Cause(ctx)
	}
	m.refused.WithLabelValues("max-request-memory").Inc()
	return Reservation{}, rpcerr.RetryAfter(m.retries.next(time.Now()), metasrv.ErrOverloaded.With(
		"this member receives and handles large requests of %d MiB already, which is the limit (--max-request-memory): try again later",
		limit>>20))
}

// retrySchedule spreads the retries of refused requests over time. Each retry transfers the first
// StreamWindow bytes again.
type retrySchedule struct {
	mu   sync.Mutex
	last time.Time
}

// next returns how long the client of a refused request should wait.
func (r *retrySchedule) next(now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	earliest := now.Add(rpcerr.OverloadDelay)
	if r.last = r.last.Add(retryInterval); r.last.Before(earliest) || r.last.After(now.Add(maxRetryDelay)) {
		r.last = earliest
	}
	return r.last.Sub(now)
}
