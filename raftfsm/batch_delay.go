package raftfsm

import (
	"context"
	"time"
)

// gathering delays the next entry of a busy member until the clients of the last entry have sent
// their next commands. These clients were just answered. Without the delay, clients split into two
// halves: the commands of one half are in the log while the other half waits. Then every entry has
// half the possible size, at the same cost.
type gathering struct {
	// wanted is the number of waiting commands that ends the wait. It is 0 while there is no wait.
	// proposer.mu guards it.
	wanted int
	// enough receives a value when wanted is reached.
	enough chan struct{}

	// waits schedules waits, which are worthwhile if clients come back. It belongs to the goroutine
	// of proposer.run.
	waits tries
}

// Limits of a wait.
const (
	// minGather is the lowest load at which a member waits. The load is the number of commands in
	// the last entry, plus the number of waiting commands.
	minGather = 16
	// maxGather limits every wait. A wait also takes at most as long as the last entry took.
	maxGather = 50 * time.Millisecond
	// gatherBytes is the size of the waiting commands that ends the wait. A larger entry would not
	// save much.
	gatherBytes = 1 << 20
)

// gather waits until almost all clients of the last entry have sent their next commands. last is
// the number of commands in that entry. took is how long the entry took.
func (p *proposer) gather(ctx context.Context, last int, took time.Duration) {
	g := &p.gathering
	p.mu.Lock()
	before := p.waiting
	wanted := min(before+last-(before+last)/16, maxBatchCommands)
	if before+last < minGather || before >= wanted || p.bytes >= gatherBytes || !g.waits.due() {
		p.mu.Unlock()
		return
	}
	g.wanted = wanted
	p.mu.Unlock()
	g.wait(ctx, min(took, maxGather))
	g.waits.judge(p.endGather()-before >= last/2)
}

func (g *gathering) wait(ctx context.Context, limit time.Duration) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-g.enough:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// endGather ends a wait and returns the number of waiting commands.
func (p *proposer) endGather() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gathering.wanted = 0
	select {
	case <-p.gathering.enough: // wanted was reached just when the time was over
	default:
	}
	return p.waiting
}

// arrived ends the wait if enough commands or bytes wait. It is called when a command was added.
// proposer.mu is held.
func (g *gathering) arrived(waiting, bytes int) {
	if g.wanted > 0 && (waiting >= g.wanted || bytes >= gatherBytes) {
		g.wanted = 0
		g.enough <- struct{}{}
	}
}

// tries schedules attempts. They become rarer while they are in vain.
type tries struct {
	// skip is the number of occasions to skip before the next attempt. pause is the number of
	// occasions that were skipped after the last attempt in vain.
	skip, pause int
}

// maxPause is the largest number of occasions to skip between two attempts.
const maxPause = 64

// due reports whether to make an attempt. It is called once at each occasion.
func (t *tries) due() bool {
	if t.skip > 0 {
		t.skip--
		return false
	}
	return true
}

func (t *tries) judge(worthwhile bool) {
	if worthwhile {
		t.pause = 0
		return
	}
	t.pause = min(2*t.pause+1, maxPause)
	t.skip = t.pause
}
