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
	// StreamWindow is the HTTP/2 flow-control window of a stream, set to gRPC's minimum. It bounds
	// the bytes that a client can send before the member reads the request.
	StreamWindow = 64 << 10
	// SmallRequest is the size in bytes up to which a request bypasses the memory budget. The
	// in-flight request limit bounds the memory of these requests.
	SmallRequest = 4 << 10
	// memoryTimeout limits how long a request waits for memory.
	memoryTimeout = 10 * time.Second
	// retryInterval is the spacing between the retry times suggested to rejected clients.
	// maxRetryDelay caps the suggested delay.
	retryInterval, maxRetryDelay = 5 * time.Millisecond, 5 * time.Second
)

// MemoryBudget limits the total memory of large in-flight requests.
type MemoryBudget struct {
	// bytes is a weighted semaphore that counts bytes. It is replaced when the limit changes.
	bytes   atomic.Pointer[semaphore.Semaphore]
	retries retrySchedule
	refused *prometheus.CounterVec
}

// Set changes the memory limit and the wait timeout. A limit of 0 means unlimited. Existing
// reservations stay valid.
func (m *MemoryBudget) Set(bytes uint64, timeout time.Duration) {
	// gRPC buffers one flow-control window for each waiting request. Cap the queue so that these
	// buffers don't exceed the size of the budget.
	limits := semaphore.Limits{Capacity: int64(bytes), MaxWaiting: int64(bytes / StreamWindow), Timeout: timeout}
	if current := m.bytes.Load(); current == nil || current.Limits() != limits {
		m.bytes.Store(semaphore.New(limits))
	}
}

// Reservation is the memory that a request holds in a MemoryBudget. The zero value holds nothing.
type Reservation struct {
	budget *semaphore.Semaphore
	bytes  int64
}

// Shrink reduces the reservation to at most the given number of bytes and releases the rest.
func (r *Reservation) Shrink(bytes int) {
	if surplus := r.bytes - int64(bytes); surplus > 0 {
		r.budget.Release(surplus)
		r.bytes -= surplus
	}
}

// Contended reports whether other requests are waiting for memory. It also checks the semaphore
// that r came from, which a limit change may have replaced.
func (m *MemoryBudget) Contended(r Reservation) bool {
	return m.bytes.Load().Waiting() > 0 || r.budget != nil && r.budget.Waiting() > 0
}

// Reserve blocks until the given number of bytes is available. A request larger than the limit
// reserves the whole budget. It returns ErrOverloaded on a timeout or if the queue is full.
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

// retrySchedule staggers the retries of rejected requests, because each retry resends up to a full
// flow-control window.
type retrySchedule struct {
	mu   sync.Mutex
	last time.Time
}

// next returns the retry delay to suggest to the next rejected client.
func (r *retrySchedule) next(now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	earliest := now.Add(rpcerr.OverloadDelay)
	if r.last = r.last.Add(retryInterval); r.last.Before(earliest) || r.last.After(now.Add(maxRetryDelay)) {
		r.last = earliest
	}
	return r.last.Sub(now)
}
