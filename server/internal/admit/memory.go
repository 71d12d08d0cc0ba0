package admit

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/rpcspec"
	"github.com/metasrv/metasrv/internal/semaphore"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

const (
	// StreamWindowBytes is the HTTP/2 flow-control window of a stream, set to gRPC's minimum. It
	// bounds the bytes that a client can send before the member reads the request.
	StreamWindowBytes = 64 << 10
	// SmallRequestBytes is the size in bytes up to which a request bypasses the memory budget. The
	// in-flight request limit bounds the memory of these requests.
	SmallRequestBytes = 4 << 10
	// memoryWaitTimeout limits how long a request waits for memory.
	memoryWaitTimeout = 10 * time.Second
	// retryInterval is the spacing between the retry times suggested to rejected clients.
	// maxRetryDelay caps the suggested delay.
	retryInterval, maxRetryDelay = 5 * time.Millisecond, 5 * time.Second
)

// MemoryBudget limits the total memory of large in-flight requests.
type MemoryBudget struct {
	// sem is a weighted semaphore that counts bytes. It is replaced when the limit changes.
	sem     atomic.Pointer[semaphore.Semaphore]
	retries retrySchedule
	refused *prometheus.CounterVec
}

// SetLimit changes the memory limit and the wait timeout. A limit of 0 means unlimited. Existing
// reservations stay valid.
func (m *MemoryBudget) SetLimit(bytes uint64, timeout time.Duration) {
	// gRPC buffers one flow-control window for each waiting request. Cap the queue so that these
	// buffers don't exceed the size of the budget.
	limits := semaphore.Limits{Capacity: int64(bytes), MaxWaiting: int64(bytes / StreamWindowBytes), Timeout: timeout}
	if current := m.sem.Load(); current == nil || current.Limits() != limits {
		m.sem.Store(semaphore.New(limits))
	}
}

// MemoryReservation is the memory that a request holds in a MemoryBudget. The zero value holds
// nothing.
type MemoryReservation struct {
	budget *semaphore.Semaphore
	bytes  int64
}

// Shrink reduces the reservation to at most the given number of bytes and releases the rest.
func (r *MemoryReservation) Shrink(bytes int) {
	if surplus := r.bytes - int64(bytes); surplus > 0 {
		r.budget.Release(surplus)
		r.bytes -= surplus
	}
}

// HasWaiters reports whether other requests are waiting for memory. It also checks the semaphore
// that r came from, which a limit change may have replaced.
func (m *MemoryBudget) HasWaiters(r MemoryReservation) bool {
	return m.sem.Load().QueueLength() > 0 || r.budget != nil && r.budget.QueueLength() > 0
}

// Reserve blocks until the given number of bytes is available. A request larger than the limit
// reserves the whole budget. It returns ErrOverloaded on a timeout or if the queue is full.
func (m *MemoryBudget) Reserve(ctx context.Context, bytes int) (MemoryReservation, error) {
	budget := m.sem.Load()
	limit := budget.Limits().Capacity
	if limit == 0 {
		return MemoryReservation{}, nil
	}
	r := MemoryReservation{budget, min(int64(bytes), limit)}
	if budget.TryAcquire(r.bytes) {
		return r, nil
	}
	attempt, cancel := withAttemptTimeout(ctx)
	defer cancel()
	if budget.Acquire(attempt, r.bytes) == nil {
		return r, nil
	}
	if ctx.Err() != nil {
		return MemoryReservation{}, context.Cause(ctx)
	}
	m.refused.WithLabelValues("max-request-memory").Inc()
	return MemoryReservation{}, rpcerr.RetryAfter(m.retries.nextDelay(time.Now()), metasrv.ErrOverloaded.With(
		"this member receives and handles large requests of %d MiB already, which is the limit (--max-request-memory): try again later",
		limit>>20))
}

// withAttemptTimeout applies the time for which the caller waits without progress, if it has named
// one. So the caller gets a refusal before it gives up.
func withAttemptTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	for _, value := range metadata.ValueFromIncomingContext(ctx, rpcspec.IdleTimeoutKey) {
		if ms, err := strconv.ParseUint(value, 10, 32); err == nil {
			return context.WithTimeout(ctx, time.Duration(ms)*time.Millisecond)
		}
	}
	return ctx, func() {}
}

// retrySchedule staggers the retries of rejected requests. Each retry resends up to a full
// flow-control window, so simultaneous retries would flood the member.
type retrySchedule struct {
	mu          sync.Mutex
	lastRetryAt time.Time
}

// nextDelay returns the retry delay to suggest to the next rejected client.
func (r *retrySchedule) nextDelay(now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	earliest := now.Add(rpcerr.OverloadRetryDelay)
	if r.lastRetryAt = r.lastRetryAt.Add(retryInterval); r.lastRetryAt.Before(earliest) || r.lastRetryAt.After(now.Add(maxRetryDelay)) {
		r.lastRetryAt = earliest
	}
	return r.lastRetryAt.Sub(now)
}
