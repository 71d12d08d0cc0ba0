package respond

import (
	"context"
	"errors"
	"runtime/debug"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/heap"
	"github.com/metasrv/metasrv/internal/semaphore"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// ConnLookup maps RPCs to their client connections. See admit.ConnTracker.
type ConnLookup interface {
	// ConnOf returns the connection on which call arrived, or nil if the connection is closed.
	ConnOf(call context.Context) *admit.Conn
	// OnClose calls f when the connection of a call is closed, unless stop is called first.
	OnClose(call context.Context, f func()) (stop func() bool)
}

// MemoryBudget limits the memory held by list responses, from their construction until the client
// has read them.
type MemoryBudget struct {
	// MaxBytes is the maximum size of an unpaginated response.
	MaxBytes int
	// PageBytes is the target size of a page. It stays below 4 MB, the default message limit of
	// many gRPC clients.
	PageBytes int
	// LargeBytes is the size at which a response counts as large and must acquire LargeSlot.
	LargeBytes int
	// LargeSlot allows only one large response to be built or sent at a time.
	LargeSlot *semaphore.Semaphore
	// nearMemoryLimit reports whether the process is near its memory limit, in which case large
	// responses are rejected.
	nearMemoryLimit func() bool
	// Memory is the budget in bytes for responses below LargeBytes.
	Memory *semaphore.Semaphore
	// Slow tracks the responses that their clients have not read within the timeout.
	Slow SlowResponses
	// ReadTimeout is how long an unread response counts against Memory before it moves to Slow.
	ReadTimeout time.Duration
	// unsent maps each unsent response to the function that releases its budget. The key is a weak
	// pointer to the response's first byte.
	unsent sync.Map
	// conns detects connections that close while a response is being sent.
	conns ConnLookup
}

const (
	// maxResponseBytes is the size limit of a response. On members with little memory the limit is
	// lower, but at least minResponseLimit. That minimum fits MaxRangeBytes of keys and values plus
	// typical encoding overhead.
	maxResponseBytes, minResponseLimit = 128 << 20, MaxRangeBytes + MaxRangeBytes/8
	// defaultLargeResponseBytes is the default of MemoryBudget.LargeBytes.
	defaultLargeResponseBytes = 8 << 20
)

// NewMemoryBudget returns a MemoryBudget scaled to the Go memory limit of this process.
func NewMemoryBudget(conns ConnLookup) *MemoryBudget {
	return newBudgetForLimit(debug.SetMemoryLimit(-1), conns)
}

// newBudgetForLimit returns a MemoryBudget scaled to the given memory limit in bytes.
func newBudgetForLimit(limit int64, conns ConnLookup) *MemoryBudget {
	return &MemoryBudget{
		MaxBytes: int(max(scaleToMemory(limit, maxResponseBytes), minResponseLimit)), PageBytes: 2 << 20,
		nearMemoryLimit: heap.NearLimit, LargeBytes: defaultLargeResponseBytes, conns: conns,
		// Allow one extra waiter, for the response that acquires the slot next.
		LargeSlot: semaphore.New(semaphore.Limits{Capacity: 1, MaxWaiting: scaleToMemory(limit, maxQueuedLargeResponseBytes)/defaultLargeResponseBytes + 1}),
		Memory:    semaphore.New(semaphore.Limits{Capacity: scaleToMemory(limit, maxBudgetBytes), MaxWaiting: maxWaitingResponses}),
		Slow:      SlowResponses{MaxBytes: int(scaleToMemory(limit, maxSlowResponseBytes))}, ReadTimeout: defaultReadTimeout,
	}
}

// MaxRangeBytes limits the total size of the keys and values in one response.
const MaxRangeBytes = 64 << 20

const (
	// maxBudgetBytes is the maximum capacity of MemoryBudget.Memory, which all responses below
	// MemoryBudget.LargeBytes share.
	maxBudgetBytes = 128 << 20
	// reservationThresholdBytes is the size at which a growing response must reserve memory.
	// Because the final size is unknown, it reserves in two steps: initialReservationBytes, and
	// then MemoryBudget.LargeBytes.
	reservationThresholdBytes, initialReservationBytes = ZeroCopyThresholdBytes, 256 << 10
	// maxWaitingResponses limits how many responses may queue to enlarge their initial memory
	// reservation.
	maxWaitingResponses = 256
	// defaultReadTimeout is the default for MemoryBudget.ReadTimeout.
	defaultReadTimeout = 5 * time.Second
	// maxSlowResponseBytes limits the total size of the responses that remain unread after their
	// timeout.
	maxSlowResponseBytes = 128 << 20
	// Each budget is at most 1/memoryLimitDivisor of the process's memory limit, but at least
	// minBudgetBytes.
	memoryLimitDivisor, minBudgetBytes = 16, 16 << 20
)

// scaleToMemory returns budgetBytes, reduced if necessary to a fraction of the Go memory limit.
func scaleToMemory(memoryLimit int64, budgetBytes int64) int64 {
	return min(budgetBytes, max(memoryLimit/memoryLimitDivisor, minBudgetBytes))
}

// reservationFor returns the bytes to reserve for a response that has grown to size.
func (b *MemoryBudget) reservationFor(size int) int64 {
	switch {
	case size < reservationThresholdBytes:
		return 0
	case size < initialReservationBytes:
		return initialReservationBytes
	}
	return int64(max(b.LargeBytes, initialReservationBytes))
}

// reserveMemory grows the page's reservation to cover size bytes. It releases the current
// reservation before waiting, to avoid a deadlock between responses. It returns ErrOverloaded if
// the wait queue is full.
func (p *Page) reserveMemory(size int) error {
	need := p.budget.reservationFor(size)
	if need <= p.reserved {
		return nil
	}
	p.shrinkReservation(0)
	if p.budget.Memory.TryAcquire(need) {
		p.reserved = need
		return nil
	}
	admit.ReleaseCPU(p.ctx)
	acquire := p.budget.Memory.Acquire
	if need <= initialReservationBytes { // skip the queue limit, because the response is still tiny
		acquire = p.budget.Memory.AcquireIgnoringQueueLimit
	}
	switch err := acquire(p.ctx, need); {
	case errors.Is(err, semaphore.ErrBusy):
		return metasrv.ErrOverloaded.With("%d others wait until clients have read their responses: ask for smaller pages, or later", maxWaitingResponses)
	case err != nil:
		return err
	}
	p.reserved = need
	return nil
}

// shrinkReservation reduces the page's reservation to at most the given number of bytes.
func (p *Page) shrinkReservation(bytes int64) {
	if p.reserved > bytes {
		p.budget.Memory.Release(p.reserved - bytes)
		p.reserved = bytes
	}
}
