package raftfsm

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/semaphore"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// largeCommandLimiter is admission control for large client commands. It queues only as many as fit
// into the next log entry, and blocks the rest. With slow disks, this has three benefits:
//
//   - Small commands don't wait behind a backlog of large ones.
//   - Commands whose callers time out while blocked are never written.
//   - Callers get ErrOverloaded before their deadline.
type largeCommandLimiter struct{ budget *semaphore.Semaphore }

const (
	// largeCommandBytes is the minimum size of a command that counts as large.
	largeCommandBytes = 64 << 10
	// largeCommandBudgetBytes is the maximum total size of the large commands queued for the next
	// log entry. The rest of the entry is reserved for small commands.
	largeCommandBudgetBytes = maxBatchBytes - 512<<10
	// largeCommandWaitTimeout is the longest that a large command waits for admission. The wait is
	// also capped at half of the time to the caller's deadline, to leave time for the write.
	largeCommandWaitTimeout = 5 * time.Second
)

func newLargeCommandLimiter() largeCommandLimiter {
	return largeCommandLimiter{semaphore.New(semaphore.Limits{Capacity: largeCommandBudgetBytes, Timeout: largeCommandWaitTimeout})}
}

// acquire waits until a command of size bytes fits into the budget, or returns ErrOverloaded on
// timeout. It returns the amount to pass to release. Small commands, the leader's internal commands
// and audit records are exempt and return 0.
func (l largeCommandLimiter) acquire(ctx context.Context, proposal *state.Proposal, size int) (int64, error) {
	if size < largeCommandBytes || proposal.PlannedTerm != 0 || proposal.Kind == storagepb.CommandKind_COMMAND_KIND_RECORD_CALLS {
		return 0, nil
	}
	bytes := min(int64(size), largeCommandBudgetBytes)
	if l.budget.Acquire(ctx, bytes) != nil {
		return 0, metasrv.ErrOverloaded.With("the disks of the members are too slow for so many large writes. Try again later")
	}
	return bytes, nil
}

// release returns bytes to the budget when their commands leave the queue.
func (l largeCommandLimiter) release(bytes int64) {
	if bytes > 0 {
		l.budget.Release(bytes)
	}
}
