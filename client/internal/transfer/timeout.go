package transfer

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// samplesPerTimeout is how often a Watchdog asks its Meter during one timeout.
	samplesPerTimeout = 5
	// A request of largeBytes or more gets the time in which its server can replicate it at
	// minReplicationRate, in bytes a second. The caller can't see that transfer.
	largeBytes         = 64 << 10
	minReplicationRate = 128 << 10
)

// IsLarge reports whether a request of that size needs noticeable time on a slow link.
func IsLarge(bytes int) bool { return bytes >= largeBytes }

// MaxTime returns how long a request of that size takes at the lowest rate that counts as progress.
func MaxTime(bytes int) time.Duration { return time.Duration(bytes/minBytes) * time.Second }

// Watchdog is a timer that starts again whenever the call of its Meter advances.
type Watchdog struct {
	Meter
	// replicates is true if the server replicates a request before it responds.
	replicates bool
	// workDeadline is how long the Watchdog waits for a server that has called ReportWorking.
	workDeadline time.Time

	timerMu sync.Mutex
	timer   *time.Timer
	timeout time.Duration
	// idleSince is the time of the last progress. It is zero once the Watchdog has stopped.
	idleSince time.Time
}

// Start calls expire in its own goroutine after timeout without progress. Stop must follow.
func (w *Watchdog) Start(timeout time.Duration, expire func()) {
	w.timerMu.Lock()
	defer w.timerMu.Unlock()
	w.timeout = timeout
	w.idleSince = time.Now()
	w.timer = time.AfterFunc(timeout/samplesPerTimeout, func() {
		if w.check() {
			expire()
		}
	})
}

// Reset starts a running Watchdog again after a response, with another timeout.
func (w *Watchdog) Reset(timeout time.Duration) {
	w.awaitResponse()
	w.timerMu.Lock()
	defer w.timerMu.Unlock()
	if !w.idleSince.IsZero() {
		w.timeout = timeout
		w.idleSince = time.Now()
		w.timer.Reset(timeout / samplesPerTimeout)
	}
}

// Stop releases the timer.
func (w *Watchdog) Stop() {
	w.timerMu.Lock()
	defer w.timerMu.Unlock()
	w.idleSince = time.Time{}
	w.timer.Stop()
}

// check reports whether the time is over. If not, it schedules the next check.
func (w *Watchdog) check() (expired bool) {
	w.timerMu.Lock()
	defer w.timerMu.Unlock()
	if w.idleSince.IsZero() {
		return false
	}
	if w.Advanced() {
		w.idleSince = time.Now()
	}
	left := w.timeout - time.Since(w.idleSince)
	if w.replicates {
		left += time.Duration(w.arrivedBytes()) * time.Second / minReplicationRate
	}
	if w.Working() {
		left = max(left, time.Until(w.workDeadline))
	}
	if left > 0 {
		w.timer.Reset(min(left, max(w.timeout/samplesPerTimeout, sampleLifetime)))
	}
	return left <= 0
}

// idleContext ends with context.DeadlineExceeded when its Watchdog expires.
type idleContext struct {
	context.Context
	// cancelable has the channel. Value hides it, so that derived contexts get their error from
	// Err.
	cancelable context.Context
	watchdog   Watchdog
	// deadline is what Deadline returns, unless it is zero.
	deadline time.Time
}

// WithIdleTimeout is like context.WithTimeout, but the timeout starts again whenever a call of the
// context advances. Deadline stays at the first timeout, for code that can only set a fixed one.
func WithIdleTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	c := &idleContext{Context: parent}
	if end, limited := parent.Deadline(); !limited || time.Until(end) > timeout {
		c.deadline = time.Now().Add(timeout)
	}
	return c.start(timeout)
}

func (c *idleContext) start(timeout time.Duration) (context.Context, context.CancelFunc) {
	var cancel context.CancelCauseFunc
	c.cancelable, cancel = context.WithCancelCause(c.Context)
	c.watchdog.Start(timeout, func() { cancel(context.DeadlineExceeded) })
	return c, func() {
		c.watchdog.Stop()
		cancel(nil)
	}
}

func (c *idleContext) Deadline() (time.Time, bool) {
	if c.deadline.IsZero() {
		return c.Context.Deadline()
	}
	return c.deadline, true
}

func (c *idleContext) Done() <-chan struct{} { return c.cancelable.Done() }

func (c *idleContext) Err() error {
	err := c.cancelable.Err()
	if err != nil && errors.Is(context.Cause(c.cancelable), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

func (c *idleContext) Value(key any) any {
	if key == (meterKey{}) {
		return &c.watchdog.Meter
	}
	return c.Context.Value(key)
}

// AfterFunc spares each derived context a goroutine.
func (c *idleContext) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(c.cancelable, f)
}
