// Package processor throttles CPU use to simulate a slower datanode. This lets one machine
// demonstrate load balancing across datanodes of different speeds.
package processor

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// Processor simulates a single CPU core running at reduced speed. Concurrent callers queue for that
// core. A nil *Processor doesn't throttle. All methods are safe for concurrent use.
type Processor struct {
	speed float64

	mu sync.Mutex
	// busyUntil is when the simulated core will finish all queued work.
	busyUntil time.Time
	// cpuUsed is the CPU time used since the last call of Usage.
	cpuUsed     time.Duration
	lastUsageAt time.Time
}

// New returns a Processor that runs at the given fraction of one core. speed must be in (0, 1].
func New(speed float64) *Processor { return &Processor{speed: speed, lastUsageAt: time.Now()} }

// Usage returns the simulated core's utilization since the previous call, from 0 to 1.
func (p *Processor) Usage() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	could := p.speed * now.Sub(p.lastUsageAt).Seconds()
	worked := p.cpuUsed.Seconds()
	p.cpuUsed, p.lastUsageAt = 0, now
	if could <= 0 {
		return 0
	}
	return min(1, worked/could)
}

// Work is a throttled section of one goroutine, from Begin to End.
type Work struct {
	processor *Processor
	began     time.Time
	cpu       time.Duration
}

// Begin starts a throttled section. The same goroutine must do the work, and call End.
func (p *Processor) Begin() *Work {
	if p == nil {
		return nil
	}
	runtime.LockOSThread() // so that the thread's CPU time measures only this goroutine
	return &Work{processor: p, began: time.Now(), cpu: threadTime()}
}

// Wait sleeps until the simulated core would have finished the work done so far, or until ctx is
// done. Call it periodically during long work, so that other work can interleave.
func (w *Work) Wait(ctx context.Context) {
	if w == nil {
		return
	}
	cpu := threadTime()
	timer := time.NewTimer(time.Until(w.processor.scheduleWork(w.began, cpu-w.cpu)))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	w.began, w.cpu = time.Now(), cpu
}

// End calls Wait and closes the throttled section.
func (w *Work) End(ctx context.Context) {
	if w == nil {
		return
	}
	w.Wait(ctx)
	runtime.UnlockOSThread()
}

// scheduleWork queues the given CPU time on the simulated core, and returns its completion time.
func (p *Processor) scheduleWork(began time.Time, cpu time.Duration) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busyUntil.Before(began) {
		p.busyUntil = began
	}
	p.busyUntil = p.busyUntil.Add(time.Duration(float64(cpu) / p.speed))
	p.cpuUsed += cpu
	return p.busyUntil
}
