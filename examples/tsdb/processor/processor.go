// Package processor slows work down, so that a datanode serves less in a second than its machine
// could. With datanodes of different speeds, one machine can show how a cluster balances its load.
package processor

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// Processor simulates one core at a fraction of its speed. Work that begins while it is busy is
// queued. A nil *Processor slows nothing down. Its methods are safe for concurrent use.
type Processor struct {
	speed float64

	mu sync.Mutex
	// busyUntil is when the processor has done all work so far.
	busyUntil time.Time
	// worked is the CPU time of the work since reported.
	worked   time.Duration
	reported time.Time
}

// New returns a processor with a fraction of the speed of a core, above 0 and up to 1.
func New(speed float64) *Processor { return &Processor{speed: speed, reported: time.Now()} }

// Usage returns the fraction of the time in which the processor was busy since the previous call.
func (p *Processor) Usage() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	could := p.speed * now.Sub(p.reported).Seconds()
	worked := p.worked.Seconds()
	p.worked, p.reported = 0, now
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
	runtime.LockOSThread() // so that the CPU time of the thread is that of the work
	return &Work{processor: p, began: time.Now(), cpu: threadTime()}
}

// Wait returns when the processor would have done the work so far, or when ctx ends. Call it
// between the parts of long work, so that other work can run.
func (w *Work) Wait(ctx context.Context) {
	if w == nil {
		return
	}
	cpu := threadTime()
	timer := time.NewTimer(time.Until(w.processor.add(w.began, cpu-w.cpu)))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	w.began, w.cpu = time.Now(), cpu
}

// End waits like Wait, and ends the work.
func (w *Work) End(ctx context.Context) {
	if w == nil {
		return
	}
	w.Wait(ctx)
	runtime.UnlockOSThread()
}

// add adds work that took some CPU time, and returns when the processor has done it.
func (p *Processor) add(began time.Time, cpu time.Duration) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busyUntil.Before(began) {
		p.busyUntil = began
	}
	p.busyUntil = p.busyUntil.Add(time.Duration(float64(cpu) / p.speed))
	p.worked += cpu
	return p.busyUntil
}
