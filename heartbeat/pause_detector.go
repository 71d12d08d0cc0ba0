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

// pauseDetector detects when this process was stalled or suspended. No heartbeats are read during a
// pause, so all nodes would otherwise appear to have failed.
type pauseDetector struct {
	mu sync.Mutex
	// lastTick is the time of the last Tick call. While it is zero, pause detection is off.
	lastTick time.Time
	// resumedAt is when the last pause ended, or when the tracker started if there was no pause.
	resumedAt time.Time
}

// Tick implements [Tracker.Tick].
func (p *pauseDetector) Tick() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.detectPause()
	p.lastTick = time.Now()
}

// detectPause sets p.resumedAt to the current time if the last tick is more than pauseThreshold
// ago. p.mu is held.
func (p *pauseDetector) detectPause() {
	if now := time.Now(); !p.lastTick.IsZero() && now.Sub(p.lastTick) > pauseThreshold {
		p.lastTick, p.resumedAt = now, now
	}
}

// lastResume returns when this process last resumed from a pause, or when the tracker started.
// Heartbeats missed before then don't count against a node. It also detects a pause that Tick
// hasn't seen yet.
func (p *pauseDetector) lastResume() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.detectPause()
	return p.resumedAt
}

// elapsed returns now.Sub(since). If this process was paused in between, it counts only the time
// after the pause.
func (p *pauseDetector) elapsed(since, now time.Time) time.Duration {
	return max(0, min(now.Sub(since), now.Sub(p.lastResume())))
}
