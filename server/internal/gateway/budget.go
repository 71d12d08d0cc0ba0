package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/semaphore"
	"github.com/metasrv/metasrv/server/internal/admit"
)

const (
	// budgetBytes is the memory budget for conversions from and to JSON. A message counts with
	// expansion times its size. Messages up to smallBytes don't count.
	budgetBytes, expansion, smallBytes = 128 << 20, 32, 16 << 10
	// maxWaiting is low, because each waiting response holds its encoded form.
	maxWaiting, waitTimeout = 32, 5 * time.Second
)

func newBudget() *semaphore.Semaphore {
	return semaphore.New(semaphore.Limits{Capacity: budgetBytes, MaxWaiting: maxWaiting, Timeout: waitTimeout})
}

// reservation is the share of one request in the memory budget.
type reservation struct {
	budget *semaphore.Semaphore
	bytes  int
	// forStream lifts maxWaiting, because all watches get a large event at the same time.
	forStream bool
}

// reserve replaces the reservation with one for converting a message of the given size.
func (r *reservation) reserve(ctx context.Context, size int) error {
	r.shrink(0)
	if size <= smallBytes {
		return nil
	}
	needed, acquire := min(size*expansion, budgetBytes*3/4), r.budget.Acquire // one message can't block all others
	if r.forStream {
		acquire = r.budget.AcquireIgnoringQueueLimit
	}
	err := acquire(ctx, int64(needed))
	if errors.Is(err, semaphore.ErrBusy) {
		return metasrv.ErrOverloaded.With("this member converts too many large messages from and to JSON: ask for smaller pages, or later")
	}
	if err == nil {
		r.bytes = needed
	}
	return err
}

func (r *reservation) shrink(bytes int) {
	if r.bytes > bytes {
		r.budget.Release(int64(r.bytes - bytes))
		r.bytes = bytes
	}
}

// limitCPU waits for a time slice, unless the message is small.
func (g *gateway) limitCPU(ctx context.Context, size int) (release func()) {
	ctx = g.cpu.WithCall(ctx)
	if size > smallBytes {
		_ = admit.Yield(ctx) // the next step notices a cancelled call
	}
	return func() { admit.ReleaseCPU(ctx) }
}
