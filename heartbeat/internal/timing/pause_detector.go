package timing

import (
	"slices"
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
	// maxPauses is the number of pauses that are remembered. Earlier ones count as running time.
	maxPauses = 1024
)

// PauseDetector detects when this process was stalled or suspended. No heartbeats are read during a
// pause, so all nodes would otherwise appear to have failed.
type PauseDetector struct {
	pacer *Pacer

	mu sync.Mutex
	// lastTick is the time of the last Tick call. While it is zero, pause detection is off.
	lastTick time.Time
	// resumedAt is when the last pause ended, or when the tracker started if there was no pause.
	resumedAt time.Time
	// pauses has the latest pauses, oldest first.
	pauses []pause
}

// NewPauseDetector returns a detector that has seen no pause.
func NewPauseDetector(p *Pacer) *PauseDetector {
	return &PauseDetector{pacer: p, resumedAt: p.cfg.Started}
}

// pause is a time in which this process read no heartbeats.
type pause struct {
	start, end time.Time
	// earlier is the total length of the pauses before it.
	earlier time.Duration
}

// pausedUntil returns the total length of the pauses up to t, which is not before p.start.
func (p pause) pausedUntil(t time.Time) time.Duration {
	return p.earlier + min(t.Sub(p.start), p.end.Sub(p.start))
}

// Tick records a tick, and returns how late it is. A pause doesn't count as late.
func (p *PauseDetector) Tick() (delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.detectPause()
	if !p.lastTick.IsZero() {
		delay = max(0, time.Since(p.lastTick)-TickInterval)
	}
	p.lastTick = time.Now()
	return delay
}

// detectPause records a pause if the last tick is more than pauseThreshold ago. It joins pauses
// that are too close for each node to be heard between them. p.mu is held.
func (p *PauseDetector) detectPause() {
	now := time.Now()
	if p.lastTick.IsZero() || now.Sub(p.lastTick) <= pauseThreshold*time.Duration(p.pacer.cfg.Slowdown()) {
		return
	}
	switch n := len(p.pauses); {
	case n == 0:
		p.pauses = []pause{{start: p.lastTick, end: now}}
	case p.lastTick.Sub(p.resumedAt) <= p.pacer.cfg.Get().Interval:
		p.pauses[n-1].end = now
	default:
		p.pauses = append(p.pauses[max(0, n+1-maxPauses):], pause{start: p.lastTick, end: now, earlier: p.pauses[n-1].pausedUntil(now)})
	}
	p.lastTick, p.resumedAt = now, now
}

// LastResume returns when this process last resumed from a pause, or when the tracker started.
// It also detects a pause that Tick hasn't seen yet.
func (p *PauseDetector) LastResume() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.detectPause()
	return p.resumedAt
}

// Lag returns how long heartbeats may be waiting in this process, or 0 if it keeps up.
func (p *PauseDetector) Lag() time.Duration { return time.Duration(p.pacer.lag.Load()) }

// ReadDelay returns how long heartbeats wait before this process reads them.
func (p *PauseDetector) ReadDelay() time.Duration { return time.Duration(p.pacer.readDelay.Load()) }

// Elapsed returns now.Sub(since), less the lag and the pauses of this process. If a pause began
// within the grace period after since, the time before that pause doesn't count either.
func (p *PauseDetector) Elapsed(since, now time.Time) time.Duration {
	return max(0, p.ElapsedWithLag(since, now)-p.Lag())
}

// ElapsedWithLag is like Elapsed, but includes the lag. The lag postpones failover, but must not
// hide a problem from the health status.
func (p *PauseDetector) ElapsedWithLag(since, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.detectPause()
	if since.Before(p.pacer.cfg.Started) {
		since = p.pacer.cfg.Started
	}
	from, _ := slices.BinarySearchFunc(p.pauses, since, func(a pause, t time.Time) int { return a.end.Compare(t) })
	to, _ := slices.BinarySearchFunc(p.pauses, now, func(a pause, t time.Time) int { return a.start.Compare(t) })
	if from >= to {
		return max(0, now.Sub(since))
	}
	first, last := p.pauses[from], p.pauses[to-1]
	if first.start.Sub(since) < ReconnectGraceHeartbeats*p.pacer.cfg.Get().Interval {
		since = first.start
	}
	return max(0, now.Sub(since)-(last.pausedUntil(now)-first.earlier))
}
