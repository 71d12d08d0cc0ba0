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
	// target is the number of queued commands at which the delay ends, or 0 if no delay is in
	// progress. proposer.mu guards it.
	target int
	// reached receives a value when target is reached.
	reached chan struct{}

	// backoff makes delays rarer while they fail to enlarge batches. Only the goroutine of
	// proposer.run uses it.
	backoff skipBackoff
}

// Limits for the delay of a batch.
const (
	// minDelayCommands is the lowest load at which a batch is delayed. The load is the number of
	// commands in the previous entry plus the number of queued commands.
	minDelayCommands = 16
	// maxBatchDelay is the longest delay. A delay also never exceeds the commit latency of the
	// previous entry.
	maxBatchDelay = 50 * time.Millisecond
	// delayEndBytes is the total size of queued commands at which the delay ends. A larger entry
	// would gain little throughput.
	delayEndBytes = 1 << 20
)

// delayBatch waits until almost all clients of the previous log entry have sent their next
// commands. last is the number of commands in that entry, and took is its commit latency.
func (p *proposer) delayBatch(ctx context.Context, last int, took time.Duration) {
	g := &p.delay
	p.mu.Lock()
	before := p.waiting
	wanted := min(before+last-(before+last)/16, maxBatchCommands)
	if before+last < minDelayCommands || before >= wanted || p.bytes >= delayEndBytes || !g.backoff.due() {
		p.mu.Unlock()
		return
	}
	g.target = wanted
	p.mu.Unlock()
	g.wait(ctx, min(took, maxBatchDelay))
	g.backoff.record(p.endDelay()-before >= last/2)
}

func (g *batchDelay) wait(ctx context.Context, limit time.Duration) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-g.reached:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// endDelay ends the current delay and returns the number of queued commands.
func (p *proposer) endDelay() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.delay.target = 0
	select {
	case <-p.delay.reached: // discard a signal that raced with the timeout
	default:
	}
	return p.waiting
}

// commandAdded ends the delay once enough commands or bytes are queued. The caller must hold
// proposer.mu.
func (g *batchDelay) commandAdded(waiting, bytes int) {
	if g.target > 0 && (waiting >= g.target || bytes >= delayEndBytes) {
		g.target = 0
		g.reached <- struct{}{}
	}
}

// skipBackoff is an exponential backoff that is measured in skipped attempts, not in time.
type skipBackoff struct {
	// skip is the number of attempts still to be skipped. lastSkip is the value that skip was set
	// to after the last failure.
	skip, lastSkip int
}

// maxSkip is the maximum number of consecutive attempts that skipBackoff skips.
const maxSkip = 64

// due reports whether the backoff has elapsed. If not, it counts one skipped attempt.
func (t *skipBackoff) due() bool {
	if t.skip > 0 {
		t.skip--
		return false
	}
	return true
}

func (t *skipBackoff) record(worthwhile bool) {
	if worthwhile {
		t.lastSkip = 0
		return
	}
	t.lastSkip = min(2*t.lastSkip+1, maxSkip)
	t.skip = t.lastSkip
}
