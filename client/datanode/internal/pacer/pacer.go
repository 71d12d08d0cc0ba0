// Package pacer is a group commit across the regions of a node. While the processor is the
// bottleneck, it starts their writes in rounds, which share more syncs and messages.
package pacer

import (
	"sync"
	"sync/atomic"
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
	// Writes counts the running and waiting writes. The caller maintains it.
	Writes atomic.Int64
	isBusy func() bool

	mu sync.Mutex
	// next collects members during a round. Otherwise it is nil.
	next *Round
}

// Round is work that begins together.
type Round struct {
	p *Pacer
	// begun is closed at beganAt. timer begins the next round after length.
	begun   chan struct{}
	beganAt time.Time
	timer   *time.Timer
	length  time.Duration
	members int
}

// New returns a Pacer that works while isBusy returns true. Calls of isBusy don't overlap.
func New(isBusy func() bool) *Pacer { return &Pacer{isBusy: isBusy} }

// Join waits for the next round, which the caller must leave. It returns nil without pacing.
func (p *Pacer) Join() *Round {
	p.mu.Lock()
	first := p.next == nil
	if first && !p.shouldPace() {
		p.mu.Unlock()
		return nil
	}
	if first {
		p.next = p.newRound()
	}
	r := p.next
	r.members++
	p.mu.Unlock()
	if first {
		p.beginRound()
	}
	<-r.begun
	return r
}

func (p *Pacer) shouldPace() bool { return p.Writes.Load() >= minWrites && p.isBusy() }

func (p *Pacer) newRound() *Round {
	return &Round{p: p, length: maxRoundTime, begun: make(chan struct{})}
}

func (p *Pacer) beginRound() {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.next
	if p.next = nil; r.members > 0 && p.shouldPace() {
		p.next, r.beganAt, r.timer = p.newRound(), time.Now(), time.AfterFunc(maxRoundTime, p.beginRound)
	}
	close(r.begun)
}

// Leave ends the work of a member. r may be nil.
//
// A round lasts half as long again as its slowest member, so that clients can send their next
// writes. It lasts at most twice as long as its fastest member, so a slow region sets no pace.
func (r *Round) Leave() {
	if r == nil || r.timer == nil {
		return
	}
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	took := time.Since(r.beganAt)
	pause := took
	if r.members--; r.members == 0 {
		pause /= 2
	}
	if took+pause < r.length && r.timer.Stop() {
		r.length = took + pause
		r.timer.Reset(pause)
	}
}
