package disk

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// watchdogTicks is the number of checks within the limit of a call.
const watchdogTicks = 8

// Watchdog stops the member when a call to the disk does not return. A metasrv leader whose disk
// hangs still sends heartbeats, so the other members would never elect a new one
// (hashicorp/raft#503, not fixed in v1.7.3). The watchdog returns no error to the caller, because
// the write may still happen later.
//
// The watchdog counts its own ticks instead of time. So a process that was paused during a call
// does not seem to have a slow disk.
type Watchdog struct {
	limit time.Duration
	fail  func(error)

	mu    sync.Mutex
	ticks uint64
	calls map[*Call]struct{}
}

// Call is a call to the disk that has not returned yet.
type Call struct {
	watchdog *Watchdog
	what     string
	limit    time.Duration
	due      uint64
}

// NewWatchdog returns a watchdog that calls fail if a call takes longer than limit. With a limit of
// 0 it never does.
func NewWatchdog(limit time.Duration, fail func(error)) *Watchdog {
	return &Watchdog{limit: limit, fail: fail, calls: make(map[*Call]struct{})}
}

// Run checks the calls until ctx ends.
func (w *Watchdog) Run(ctx context.Context) {
	if w.limit <= 0 {
		return
	}
	ticker := time.NewTicker(w.limit / watchdogTicks)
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
		if w.ticks < c.due {
			continue
		}
		w.fail(fmt.Errorf("%s has not returned for %s: the disk hangs. This member stops, so that the others can continue without it. "+
			"Check the disk (dmesg, smartctl), then start the member again", c.what, c.limit.Round(100*time.Millisecond)))
	}
}

// Begin starts to watch a call. The caller ends that with End. extra is the time that the call may
// take in addition to the limit, because of its size.
func (w *Watchdog) Begin(what string, extra time.Duration) *Call {
	if w == nil || w.limit <= 0 {
		return nil
	}
	c := &Call{watchdog: w, what: what, limit: w.limit + extra}
	w.mu.Lock()
	defer w.mu.Unlock()
	c.due = w.ticks + 1 + uint64(c.limit/(w.limit/watchdogTicks))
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
