package raftfsm

import (
	"context"
	"time"
)

// batchDelay delays the next entry of a busy member until the clients of the last entry have sent
// their next commands. These clients have just received their responses. Without the delay, clients
// split into two halves: the commands of one half are in the log while the other half waits. Then
// every entry has half the possible size, at the same cost.
type batchDelay struct {
	// target is the number of waiting commands that ends the wait. It is 0 while there is no wait.
	// proposer.mu guards it.
	target int
	// reached receives a value when target is reached.
	reached chan struct{}

	// backoff makes waits rarer while they gain no commands. It belongs to the goroutine of
	// proposer.run.
	backoff skipBackoff
}

// Limits for the delay of a batch.
const (
	// minDelayCommands is the lowest load at which a member waits. The load is the number of
	// commands in the last entry, plus the number of waiting commands.
	minDelayCommands = 16
	// maxBatchDelay limits every wait. A wait also takes at most as long as the last entry took.
	maxBatchDelay = 50 * time.Millisecond
	// delayEndBytes is the size of the waiting commands that ends the wait. A larger entry would
	// not save much.
	delayEndBytes = 1 << 20
)

// delayBatch waits until almost all clients of the last entry have sent their next commands. last
// is the number of commands in that entry. took is how long the entry took.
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

// endDelay ends a wait and returns the number of waiting commands.
func (p *proposer) endDelay() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.delay.target = 0
	select {
	case <-p.delay.reached: // the target was reached just at the timeout
	default:
	}
	return p.waiting
}

// commandAdded ends the wait if enough commands or bytes wait. It is called when a command was
// added. proposer.mu is held.
func (g *batchDelay) commandAdded(waiting, bytes int) {
	if g.target > 0 && (waiting >= g.target || bytes >= delayEndBytes) {
		g.target = 0
		g.reached <- struct{}{}
	}
}

// skipBackoff is an exponential backoff that counts skipped occasions instead of time.
type skipBackoff struct {
	// skip is the number of occasions to skip before the next attempt. lastSkip is the number of
	// occasions that were skipped after the last failed attempt.
	skip, lastSkip int
}

// maxSkip is the largest number of occasions to skip between two attempts.
const maxSkip = 64

// due reports whether to make an attempt. It is called once at each occasion.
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
