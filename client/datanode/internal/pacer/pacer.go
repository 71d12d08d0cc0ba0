// Package pacer lets the regions of a node write in step while the processor is the bottleneck.
// Their writes then share more syncs and messages. Otherwise it delays nothing.
package pacer

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// minWrites is the number of concurrent writes from which a delay can pay.
	minWrites = 8
	// maxRoundTime is how long a stalled region holds the others up.
	maxRoundTime = 20 * time.Millisecond
	// A pause of half its length follows a round, in which its clients send their next writes.
	maxPause = 5 * time.Millisecond
)

// Pacer divides the work of a node into rounds. It is safe for concurrent use.
type Pacer struct {
	// Writes counts the running and waiting writes. The caller maintains it.
	Writes atomic.Int64
	isBusy func() bool

	mu sync.Mutex
	// next collects members during a round and its pause. Otherwise it is nil.
	next *Round
}

// Round is work that begins together.
type Round struct {
	p *Pacer
	// begun is closed at beganAt. timer begins the next round.
	begun   chan struct{}
	beganAt time.Time
	timer   *time.Timer
	members int
}

// New returns a Pacer that works while isBusy returns true. Calls of isBusy don't overlap.
func New(isBusy func() bool) *Pacer { return &Pacer{isBusy: isBusy} }

// Join waits for the next round, which the caller must leave. It returns nil if there are no rounds.
func (p *Pacer) Join() *Round {
	p.mu.Lock()
	first := p.next == nil
	if first && !p.pays() {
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

func (p *Pacer) pays() bool { return p.Writes.Load() >= minWrites && p.isBusy() }

func (p *Pacer) newRound() *Round { return &Round{p: p, begun: make(chan struct{})} }

func (p *Pacer) beginRound() {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.next
	if p.next = nil; r.members > 0 && p.pays() {
		p.next, r.beganAt, r.timer = p.newRound(), time.Now(), time.AfterFunc(maxRoundTime, p.beginRound)
	}
	close(r.begun)
}

// Leave ends the work of a member. r may be nil.
func (r *Round) Leave() {
	if r == nil {
		return
	}
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	if r.members--; r.members == 0 && r.timer != nil && r.timer.Stop() {
		r.timer.Reset(min(time.Since(r.beganAt)/2, maxPause))
	}
}
