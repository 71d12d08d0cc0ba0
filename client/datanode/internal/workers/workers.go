// Package workers runs functions on goroutines that it keeps, which saves growing their stacks.
package workers

import (
	"sync"
	"sync/atomic"
)

// maxIdle limits the goroutines that a Pool keeps.
const maxIdle = 64

// Pool starts a goroutine whenever none is idle. It is safe for concurrent use.
type Pool struct {
	tasks chan func()
	idle  atomic.Int32
	// mu keeps new goroutines from starting once tasks is closed.
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// New returns a Pool, which the caller must close.
func New() *Pool { return &Pool{tasks: make(chan func())} }

// Go runs task concurrently. After Close, it does nothing.
func (p *Pool) Go(task func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	select {
	case p.tasks <- task:
	default:
		p.running.Go(func() {
			for next := task; next != nil; next = p.nextTask() {
				next()
			}
		})
	}
}

// nextTask returns nil if the goroutine should end.
func (p *Pool) nextTask() func() {
	defer p.idle.Add(-1)
	if p.idle.Add(1) > maxIdle {
		return nil
	}
	return <-p.tasks
}

// Close waits for the running tasks. Call it once.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	close(p.tasks)
	p.mu.Unlock()
	p.running.Wait()
}
