// Package pacer is a group commit across the regions of a node. While the processor is the
// bottleneck, it starts their writes in rounds, which share more syncs and messages.
package pacer

import (
	"sync"
	"time"
)

const (
	// minWrites is the minimum number of concurrent writes for pacing.
	minWrites = 8
	// maxRoundTime is the longest wait for the next round.
	maxRoundTime = 20 * time.Millisecond
)

// Pacer divides the work of a node into rounds. It is safe for concurrent use.
type Pacer struct {
	isBusy func() bool

	mu sync.Mutex
	// writes counts the running and waiting writes.
	writes int
	// next collects members while current is running or pausing. Both are nil without pacing.
	current, next *Round
}

// Round is work that begins together. A pause follows, in which clients send their next writes.
type Round struct {
	p *Pacer
	// begun is closed at beganAt. timer begins the next round after length.
	begun   chan struct{}
	beganAt time.Time
	timer   *time.Timer
	length  time.Duration
	members int
	// arrivals counts the writes that have arrived for the round. expected is the number that the
	// node had when the previous round ended.
	arrivals, expected int
}

// New returns a Pacer that works while isBusy returns true. Calls of isBusy don't overlap.
func New(isBusy func() bool) *Pacer { return &Pacer{isBusy: isBusy} }

// AddWrite counts a write that has arrived, until RemoveWrite. The pause ends once the node has as
// many writes again as before.
func (p *Pacer) AddWrite() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writes++
	if p.next == nil {
		return
	}
	p.next.arrivals++
	if p.next.arrivals >= p.next.expected {
		p.endPause()
	}
}

// RemoveWrite notes that a write has ended.
func (p *Pacer) RemoveWrite() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writes--
}

// ShareSync notes that the node is about to sync the writes of a peer. If half of the expected
// writes have arrived, the pause ends, so that they share that sync. So the nodes get in step.
func (p *Pacer) ShareSync() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next != nil && 2*p.next.arrivals >= p.next.expected {
		p.endPause()
	}
}

// endPause begins the next round, if it has members and the current one has none. p.mu is held.
func (p *Pacer) endPause() {
	if p.current.members == 0 && p.next.members > 0 && p.current.timer.Stop() {
		p.beginRound()
	}
}

// IsPacing reports whether writes begin in rounds at the moment.
func (p *Pacer) IsPacing() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.next != nil
}

// Join waits for the next round, which the caller must leave. It returns nil without pacing.
func (p *Pacer) Join() *Round {
	r := p.join()
	if r != nil {
		<-r.begun
	}
	return r
}

func (p *Pacer) join() *Round {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.next; r != nil {
		r.members++
		return r
	}
	if !p.shouldPace() {
		return nil
	}
	r := p.newRound()
	r.members = 1
	r.arrivals = p.writes
	p.next = r
	p.beginRound()
	return r
}

func (p *Pacer) shouldPace() bool { return p.writes >= minWrites && p.isBusy() }

func (p *Pacer) newRound() *Round {
	return &Round{p: p, length: maxRoundTime, begun: make(chan struct{})}
}

// beginRound starts the members of p.next. p.mu is held.
func (p *Pacer) beginRound() {
	r := p.next
	defer close(r.begun)
	if r.members == 0 || !p.shouldPace() {
		p.current = nil
		p.next = nil
		return
	}
	p.current = r
	p.next = p.newRound()
	r.beganAt = time.Now()
	r.timer = time.AfterFunc(maxRoundTime, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.beginRound()
	})
}

// Leave ends the work of a member. r may be nil.
//
// With its pause, a round lasts at most twice as long as its slowest member. It lasts at most three
// times as long as its fastest member, so a slow region sets no pace.
func (r *Round) Leave() {
	if r == nil {
		return
	}
	p := r.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if r != p.current {
		return
	}
	took := time.Since(r.beganAt)
	pause := 2 * took
	r.members--
	if r.members == 0 {
		pause = took
		p.next.expected = r.arrivals + p.next.arrivals
	}
	if took+pause < r.length && r.timer.Stop() {
		r.length = took + pause
		r.timer.Reset(pause)
	}
}
