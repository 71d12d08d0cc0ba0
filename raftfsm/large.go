package raftfsm

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/semaphore"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// largeCommands admits as many large commands of clients as the next entry can hold. The others
// wait outside the queue. So if the disks are slow,
//
//   - small commands wait only for the next entries, and not for all large commands;
//   - a command whose caller has given up is not written, because it would take the place of a
//     command whose caller still waits;
//   - callers learn in time that there are too many large commands.
type largeCommands struct{ budget *semaphore.Semaphore }

const (
	// largeCommandBytes is the size in bytes at which a command is large.
	largeCommandBytes = 64 << 10
	// largeBudgetBytes is the size in bytes of the large commands that wait for the next entry. The
	// entry has some more bytes for small commands.
	largeBudgetBytes = maxBatchBytes - 512<<10
	// largeTimeout limits the wait of a large command. It also waits for at most half of the
	// caller's time, so that the other half is left for the write.
	largeTimeout = 5 * time.Second
)

func newLargeCommands() largeCommands {
	return largeCommands{semaphore.New(semaphore.Limits{Capacity: largeBudgetBytes, Timeout: largeTimeout})}
}

// acquire waits until a command fits into the budget. It returns the bytes to pass to release,
// which is 0 for small commands, for duties of the metasrv leader, and for audit records. If the
// wait is too long, acquire returns ErrOverloaded.
func (l largeCommands) acquire(ctx context.Context, proposal *state.Proposal, size int) (int64, error) {
	if size < largeCommandBytes || proposal.PlannedTerm != 0 || proposal.Kind == storagepb.CommandKind_COMMAND_KIND_RECORD_CALLS {
		return 0, nil
	}
	bytes := min(int64(size), largeBudgetBytes)
	if l.budget.Acquire(ctx, bytes) != nil {
		return 0, metasrv.ErrOverloaded.With("the disks of the members are too slow for so many large writes. Try again later")
	}
	return bytes, nil
}

// release frees the bytes of commands that no longer wait for an entry.
func (l largeCommands) release(bytes int64) {
	if bytes > 0 {
		l.budget.Release(bytes)
	}
}
