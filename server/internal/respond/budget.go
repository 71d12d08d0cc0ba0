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

// Conns finds the connections of calls.
type Conns interface {
	// ConnOf returns the connection of a call, or nil if it is closed.
	ConnOf(call context.Context) *admit.Conn
	// OnClose calls f when the connection of a call is closed, unless stop is called first.
	OnClose(call context.Context, f func()) (stop func() bool)
}

// Budget limits the memory for responses with many entries.
type Budget struct {
	// MaxBytes is the size limit in bytes of a response without pages.
	MaxBytes int
	// PageBytes is the size in bytes at which a page ends. By default, many gRPC libraries accept
	// messages of up to 4 MB.
	PageBytes int
	// LargeBytes is the size in bytes from which a response needs LargeSlot. A member prepares and
	// sends one large response at a time.
	LargeBytes int
	// LargeSlot is held by the one large response.
	LargeSlot *semaphore.Semaphore
	// memoryShort reports whether the process is short of memory. Large responses are refused then.
	memoryShort func() bool
	// Memory is the budget in bytes for responses below LargeBytes.
	Memory *semaphore.Semaphore
	// Slow has the responses that have exceeded their timeout.
	Slow SlowResponses
	// ReadTimeout is how long a response keeps its memory while its client doesn't read it.
	ReadTimeout time.Duration
	// unsent has the function that releases the slot or the memory. Its key is a weak pointer to
	// the first byte of the response.
	unsent sync.Map
	// conns reports connections that end while a response is being sent.
	conns Conns
}

const (
	// maxResponseBytes is the size limit in bytes of a response. minResponseLimit is the limit in a
	// member with little memory. The largest range of keys fits into it, unless its pairs are very
	// small.
	maxResponseBytes, minResponseLimit = 128 << 20, MaxRangeBytes + MaxRangeBytes/8
	// defaultLargeBytes is the default of Budget.LargeBytes.
	defaultLargeBytes = 8 << 20
)

// NewBudget returns the limits for responses that fit the memory of this process.
func NewBudget(conns Conns) *Budget { return budgetWithin(debug.SetMemoryLimit(-1), conns) }

// budgetWithin returns the limits for responses in a process with this memory limit, in bytes.
func budgetWithin(limit int64, conns Conns) *Budget {
	return &Budget{
		MaxBytes: int(max(scaleToMemory(limit, maxResponseBytes), minResponseLimit)), PageBytes: 2 << 20,
		memoryShort: heap.Short, LargeBytes: defaultLargeBytes, conns: conns,
		// The queue has one extra place for the next holder of the slot.
		LargeSlot: semaphore.New(semaphore.Limits{Capacity: 1, MaxWaiting: scaleToMemory(limit, maxWaitingLargeBytes)/defaultLargeBytes + 1}),
		Memory:    semaphore.New(semaphore.Limits{Capacity: scaleToMemory(limit, budgetBytes), MaxWaiting: maxWaiting}),
		Slow:      SlowResponses{MaxBytes: int(scaleToMemory(limit, maxSlowBytes))}, ReadTimeout: defaultReadTimeout,
	}
}

// MaxRangeBytes limits the keys and values in one response.
const MaxRangeBytes = 64 << 20

const (
	// budgetBytes is the size in bytes of the responses below Budget.LargeBytes that a member makes
	// and sends at a time.
	budgetBytes = 128 << 20
	// minBudgetedBytes is the size in bytes from which a response must reserve memory. Its final
	// size is not known while it is made. So it first gets firstReservation. If it exceeds that, it
	// gets Budget.LargeBytes, which is enough for each of these responses.
	minBudgetedBytes, firstReservation = MaxCopiedBytes, 256 << 10
	// maxWaiting is the number of responses above firstReservation that may wait for more memory.
	maxWaiting = 256
	// defaultReadTimeout is how long a response keeps its memory while its client doesn't read it.
	defaultReadTimeout = 5 * time.Second
	// maxSlowBytes limits the size in bytes of the responses whose clients take longer than
	// defaultReadTimeout.
	maxSlowBytes = 128 << 20
	// Each budget is at most 1/memoryDivisor of the process's memory limit, but at least
	// minBudgetBytes.
	memoryDivisor, minBudgetBytes = 16, 16 << 20
)

// scaleToMemory returns bytes, or less if the process has little memory. memory is Go's memory
// limit.
func scaleToMemory(memory int64, bytes int64) int64 {
	return min(bytes, max(memory/memoryDivisor, minBudgetBytes))
}

// reservationFor returns how much memory a response needs while it is made.
func (b *Budget) reservationFor(size int) int64 {
	switch {
	case size < minBudgetedBytes:
		return 0
	case size < firstReservation:
		return firstReservation
	}
	return int64(max(b.LargeBytes, firstReservation))
}

// reserveMemory gets the memory that a response of this size needs. Before it waits, it gives back
// the memory that the response has, so that responses can't wait for each other. It returns
// ErrOverloaded if too many others wait.
func (p *Page) reserveMemory(size int) error {
	need := p.budget.reservationFor(size)
	if need <= p.reserved {
		return nil
	}
	p.shrinkReservation(0)
	acquire := p.budget.Memory.Acquire
	if need <= firstReservation { // such a response has almost nothing in memory while it waits
		acquire = p.budget.Memory.Wait
	}
	switch err := acquire(p.ctx, need); {
	case errors.Is(err, semaphore.ErrBusy):
		return metasrv.ErrOverloaded.With("%d others wait until clients have read their responses: ask for smaller pages, or later", maxWaiting)
	case err != nil:
		return err
	}
	p.reserved = need
	return nil
}

// shrinkReservation gives back the memory above this number of bytes.
func (p *Page) shrinkReservation(bytes int64) {
	if p.reserved > bytes {
		p.budget.Memory.Release(p.reserved - bytes)
		p.reserved = bytes
	}
}
