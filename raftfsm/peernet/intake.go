package peernet

import (
	"sync"
	"time"
)

const (
	// intakeMemory is how long received bytes count as current.
	intakeMemory = time.Second
	// minHandlingTime is how long raft must have had a request before it counts as busy with it.
	minHandlingTime = 100 * time.Millisecond
	// saturatingBytes, received without a pause of intakeMemory, may fill the queues of a link.
	saturatingBytes = 256 << 10
)

// Intake says what a member does with the raft requests that it receives. The sender can't see that
// itself, because its kernel accepts bytes that never arrive.
type Intake struct {
	// Active is true if a long request is arriving, or if raft is still busy with a request.
	Active bool
	// Saturated is true during a transfer that is large enough to delay other traffic.
	Saturated bool
}

// intakeTracker observes the raft connections that a Mux has accepted.
type intakeTracker struct {
	mu sync.Mutex
	// continuedAt is when a request last got more bytes after its first read, which heartbeats
	// never do. continuedBytes counts these bytes since the last pause.
	continuedAt    time.Time
	continuedBytes int
	// handling has the time of the last read of each connection that doesn't wait for the network.
	handling map[*serverConn]time.Time
}

// received records that c has read bytes. continued is true if they are not a request's first ones.
func (t *intakeTracker) received(c *serverConn, bytes int, continued bool) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.handling == nil {
		t.handling = make(map[*serverConn]time.Time)
	}
	t.handling[c] = now
	if !continued {
		return
	}
	if now.Sub(t.continuedAt) > intakeMemory {
		t.continuedBytes = 0
	}
	t.continuedAt = now
	t.continuedBytes += bytes
}

// handled records that raft has finished with the bytes that c has read.
func (t *intakeTracker) handled(c *serverConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.handling, c)
}

// Intake returns what this member currently does with raft requests.
func (m *Mux) Intake() Intake {
	t := &m.intake
	t.mu.Lock()
	defer t.mu.Unlock()
	arriving := time.Since(t.continuedAt) <= intakeMemory
	intake := Intake{Active: arriving, Saturated: arriving && t.continuedBytes >= saturatingBytes}
	for _, since := range t.handling {
		intake.Active = intake.Active || time.Since(since) >= minHandlingTime
	}
	return intake
}
