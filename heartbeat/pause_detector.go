package heartbeat

import (
	"sync"
	"time"
)

const (
	// TickInterval is the interval at which Tick must be called.
	TickInterval = 250 * time.Millisecond
	// pauseThreshold is the longest time between two calls of Tick that doesn't count as a pause.
	pauseThreshold = time.Second
)

// pauseDetector detects pauses of this process. After a pause all nodes seem silent, because nobody
// has read their heartbeats.
type pauseDetector struct {
	mu sync.Mutex
	// lastTick is the last call of Tick. It is zero if Tick was never called, and then there are no
	// pauses.
	lastTick time.Time
	// resumed is the start of the tracker, or the end of the last pause.
	resumed time.Time
}

// Tick implements [Tracker.Tick].
func (p *pauseDetector) Tick() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.detectPause()
	p.lastTick = time.Now()
}

// detectPause records the end of a pause. p.mu is held.
func (p *pauseDetector) detectPause() {
	if now := time.Now(); !p.lastTick.IsZero() && now.Sub(p.lastTick) > pauseThreshold {
		p.lastTick, p.resumed = now, now
	}
}

// lastResume returns when the last pause ended, or when the tracker started. Silence before that
// time is not a node's fault. The first call after a pause detects the pause.
func (p *pauseDetector) lastResume() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.detectPause()
	return p.resumed
}

// elapsed returns the time from since until now. If this process paused in between, it counts from
// the end of the pause.
func (p *pauseDetector) elapsed(since, now time.Time) time.Duration {
	return max(0, min(now.Sub(since), now.Sub(p.lastResume())))
}
