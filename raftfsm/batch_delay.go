package raftfsm

import (
	"context"
	"time"
)

// batchDelay makes batches larger under load. It delays the next log entry until the clients of the
// previous entry have sent their next commands. Without the delay, clients split into two groups
// that take turns: one group commits while the other waits. Each entry would be half as large at
// the same cost.
type batchDelay struct {
	// targetCommands is the number of queued commands at which the delay ends, or 0 if no delay is
	// in progress. proposer.mu guards it.
	targetCommands int
	// targetReached receives a value when targetCommands is reached.
	targetReached chan struct{}

	// backoff skips delays after earlier delays have failed to enlarge the batch. Only the
	// goroutine of proposer.run uses it.
	backoff skipBackoff
}

// Limits for the delay of a batch.
const (
	// minCommandsForDelay is the lowest load at which a batch is delayed. The load is the number of
	// commands in the previous entry plus the number of queued commands.
	minCommandsForDelay = 16
	// maxBatchDelay is the longest delay.
	maxBatchDelay = 50 * time.Millisecond
	// turnaroundPerCommand is the time that a slow machine needs to send one response and to
	// receive the next request.
	turnaroundPerCommand = 100 * time.Microsecond
	// maxDelayCommits is the longest delay, as a multiple of the previous entry's commit latency.
	maxDelayCommits = 4
	// targetBatchBytes is the total size of queued commands at which the delay ends. A larger entry
	// would gain little throughput.
	targetBatchBytes = 1 << 20
)

// delayBatch waits until almost all clients of the previous log entry have sent their next
// commands. lastCommands is the number of commands in that entry, and lastLatency is its commit
// latency.
func (p *proposer) delayBatch(ctx context.Context, lastCommands int, lastLatency time.Duration) {
	g := &p.delay
	p.mu.Lock()
	before := p.queuedCommands
	wanted := min(before+lastCommands-(before+lastCommands)/16, maxBatchCommands)
	if before+lastCommands < minCommandsForDelay || before >= wanted || p.queuedBytes >= targetBatchBytes || !g.backoff.shouldAttempt() {
		p.mu.Unlock()
		return
	}
	g.targetCommands = wanted
	p.mu.Unlock()
	g.wait(ctx, delayLimit(lastCommands, lastLatency))
	g.backoff.recordAttempt(p.endDelay()-before >= lastCommands/2)
}

// delayLimit returns the longest delay after an entry with the given number of commands and commit
// latency. That is the commit latency, unless the clients of a large entry need longer to return.
// Below a steady 5,000 commands a second, entries are never that large.
func delayLimit(commands int, latency time.Duration) time.Duration {
	turnaround := time.Duration(commands) * turnaroundPerCommand
	return min(max(latency, turnaround), maxDelayCommits*latency, maxBatchDelay)
}

func (g *batchDelay) wait(ctx context.Context, limit time.Duration) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-g.targetReached:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// endDelay ends the current delay and returns the number of queued commands.
func (p *proposer) endDelay() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.delay.targetCommands = 0
	select {
	case <-p.delay.targetReached: // discard a signal that raced with the timeout
	default:
	}
	return p.queuedCommands
}

// endIfTargetReached ends the delay once enough commands or bytes are queued. The caller must hold
// proposer.mu.
func (g *batchDelay) endIfTargetReached(waiting, bytes int) {
	if g.targetCommands > 0 && (waiting >= g.targetCommands || bytes >= targetBatchBytes) {
		g.targetCommands = 0
		g.targetReached <- struct{}{}
	}
}

// skipBackoff is an exponential backoff that is measured in skipped attempts, not in time.
type skipBackoff struct {
	// skip is the number of attempts still to be skipped. lastSkip is the value that skip was set
	// to after the last failure.
	skip, lastSkip int
}

// maxSkippedAttempts is the maximum number of consecutive attempts that skipBackoff skips.
const maxSkippedAttempts = 64

// shouldAttempt reports whether the backoff has elapsed. If not, it counts one skipped attempt.
func (t *skipBackoff) shouldAttempt() bool {
	if t.skip > 0 {
		t.skip--
		return false
	}
	return true
}

func (t *skipBackoff) recordAttempt(worthwhile bool) {
	if worthwhile {
		t.lastSkip = 0
		return
	}
	t.lastSkip = min(2*t.lastSkip+1, maxSkippedAttempts)
	t.skip = t.lastSkip
}
