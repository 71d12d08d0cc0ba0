package heartbeat

import (
	"sync"
	"time"
)

const (
	// TickInterval is the interval at which Tick must be called.
	TickInterval = 250 * time.Millisecond
	// pauseThreshold is the longest time between two calls of Tick that doesn't count as a pause.
	// It grows with the interval, as the grace period after a pause does. Otherwise recurring
	// stalls would put off all failovers.
	pauseThreshold = time.Second
)

// pauseDetector detects when this process was stalled or suspended. No heartbeats are read during a
// pause, so all nodes would otherwise appear to have failed.
type pauseDetector struct {
	pacer *pacer

	mu sync.Mutex
	// lastTick is the time of the last Tick call. While it is zero, pause detection is off.
	lastTick time.Time
	// resumedAt is when the last pause ended, or when the tracker started if there was no pause.
	resumedAt time.Time
}

// Tick records a tick, and returns how late it is. A pause doesn't count as late.
func (p *pauseDetector) Tick() (delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.detectPause()
	if !p.lastTick.IsZero() {
		delay = max(0, time.Since(p.lastTick)-TickInterval)
	}
	p.lastTick = time.Now()
	return delay
}

// detectPause sets p.resumedAt to the current time if the last tick is more than pauseThreshold
// ago. p.mu is held.
func (p *pauseDetector) detectPause() {
	if now := time.Now(); !p.lastTick.IsZero() && now.Sub(p.lastTick) > pauseThreshold*time.Duration(p.pacer.cfg.slowdown()) {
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

// lag returns how long heartbeats may be waiting in this process, or 0 if it keeps up.
func (p *pauseDetector) lag() time.Duration { return time.Duration(p.pacer.lag.Load()) }

// elapsed returns now.Sub(since), less the lag. If this process was paused in between, it counts
// only the time after the pause.
func (p *pauseDetector) elapsed(since, now time.Time) time.Duration {
	return max(0, p.elapsedWithLag(since, now)-p.lag())
}

// elapsedWithLag is like elapsed, but includes the lag. The lag postpones failover, but must not
// hide a problem from the health status.
func (p *pauseDetector) elapsedWithLag(since, now time.Time) time.Duration {
	return max(0, min(now.Sub(since), now.Sub(p.lastResume())))
}
