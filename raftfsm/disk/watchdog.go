package disk

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// ticksPerTimeout is the number of times that the watchdog checks pending calls per timeout period.
const ticksPerTimeout = 8

// Watchdog stops the member when a disk operation hangs. A metasrv leader with a hung disk still
// sends heartbeats, so it would never be replaced (hashicorp/raft#503, not fixed in v1.7.3). The
// blocked caller gets no error, because its write may still complete.
//
// The watchdog counts ticks, not elapsed time, so that a paused process is not mistaken for a slow
// disk.
type Watchdog struct {
	timeout time.Duration
	fail    func(error)

	mu    sync.Mutex
	ticks uint64
	calls map[*Call]struct{}
}

// Call is a pending disk operation that a Watchdog monitors.
type Call struct {
	watchdog     *Watchdog
	operation    string
	timeout      time.Duration
	deadlineTick uint64
}

// NewWatchdog returns a watchdog that calls fail if a disk operation takes longer than limit. A
// limit of 0 disables the watchdog.
func NewWatchdog(limit time.Duration, fail func(error)) *Watchdog {
	return &Watchdog{timeout: limit, fail: fail, calls: make(map[*Call]struct{})}
}

// Run checks for overdue disk operations until ctx is done.
func (w *Watchdog) Run(ctx context.Context) {
	if w.timeout <= 0 {
		return
	}
	ticker := time.NewTicker(w.timeout / ticksPerTimeout)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			w.tick()
		case <-ctx.Done():
			return
		}
	}
}

func (w *Watchdog) tick() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ticks++
	for c := range w.calls {
		if w.ticks < c.deadlineTick {
			continue
		}
		w.fail(fmt.Errorf("%s has not returned for %s: the disk hangs. This member stops, so that the others can continue without it. "+
			"Check the disk (dmesg, smartctl), then start the member again", c.operation, c.timeout.Round(100*time.Millisecond)))
	}
}

// Begin starts monitoring a disk operation. The caller must call End when the operation returns.
// extra extends the timeout for a large operation.
func (w *Watchdog) Begin(operation string, extra time.Duration) *Call {
	if w == nil || w.timeout <= 0 {
		return nil
	}
	c := &Call{watchdog: w, operation: operation, timeout: w.timeout + extra}
	w.mu.Lock()
	defer w.mu.Unlock()
	c.deadlineTick = w.ticks + 1 + uint64(c.timeout/(w.timeout/ticksPerTimeout))
	w.calls[c] = struct{}{}
	return c
}

// End records that the call has returned.
func (c *Call) End() {
	if c == nil {
		return
	}
	c.watchdog.mu.Lock()
	defer c.watchdog.mu.Unlock()
	delete(c.watchdog.calls, c)
}
