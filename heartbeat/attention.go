package heartbeat

import (
	"sync"
	"time"
)

const (
	// AttentionPeriod is the interval at which Attend must be called.
	AttentionPeriod = 250 * time.Millisecond
	// inattention is the longest time between two calls of Attend that doesn't count as a pause.
	inattention = time.Second
)

// attention detects pauses of this process. After a pause all nodes seem silent, because nobody has
// read their heartbeats.
type attention struct {
	mu sync.Mutex
	// last is the last call of Attend. It is zero if Attend was never called, and then there are no
	// pauses.
	last time.Time
	// since is the start of the tracker, or the end of the last pause.
	since time.Time
}

// Attend implements [Tracker.Attend].
func (a *attention) Attend() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wake()
	a.last = time.Now()
}

// wake records the end of a pause. a.mu is held.
func (a *attention) wake() {
	if now := time.Now(); !a.last.IsZero() && now.Sub(a.last) > inattention {
		a.last, a.since = now, now
	}
}

// listening returns the end of the last pause, or the start of the tracker. Silence before that
// time says nothing about a node. The first call after a pause detects the pause.
func (a *attention) listening() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wake()
	return a.since
}

// silence returns how long a node has been silent since heard. Only time in which the tracker
// listened counts.
func (a *attention) silence(heard, now time.Time) time.Duration {
	return max(0, min(now.Sub(heard), now.Sub(a.listening())))
}
