package admit

import (
	"runtime"
	"runtime/metrics"
	"sync"
	"time"
)

const (
	// runnablePerProcessor is the length of Go's run queue, per processor, above which a throttle
	// holds new work back. It is also the size of the batches in which that work is released.
	runnablePerProcessor = 16
	// throttleCheckPeriod is the number of calls of wait for each check of the run queue.
	throttleCheckPeriod = 16
	// maxYields is how often a batch yields to the run queue. Then it is released anyway, because
	// the queue may be full of other work.
	maxYields = 8
)

// throttle holds new work back while Go's run queue is long. Go has no priorities, so raft's
// heartbeats wait behind all runnable goroutines. Without a throttle, a few thousand clients that
// reconnect at once cause an election, which makes them reconnect again. The zero value is ready
// for use.
type throttle struct {
	mu    sync.Mutex
	calls uint
	// waiters is a FIFO queue. A goroutine runs releaseWaiters while it isn't empty.
	waiters []throttleWaiter
	sample  [1]metrics.Sample
}

type throttleWaiter struct {
	since    time.Time
	released chan struct{}
}

// wait returns when the caller may start its work. It never leaves the processors idle.
func (t *throttle) wait() {
	t.mu.Lock()
	if len(t.waiters) == 0 {
		if t.calls++; t.calls%throttleCheckPeriod != 0 || !t.isRunQueueLong() {
			t.mu.Unlock()
			return
		}
		go t.releaseWaiters()
	}
	released := make(chan struct{})
	t.waiters = append(t.waiters, throttleWaiter{time.Now(), released})
	t.mu.Unlock()
	<-released
}

// releaseWaiters releases a batch whenever the run queue is short, until no waiter is left.
func (t *throttle) releaseWaiters() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.waiters) > 0 {
		for yields := 0; yields == 0 || yields < maxYields && t.isRunQueueLong(); yields++ {
			t.mu.Unlock()
			runtime.Gosched()
			t.mu.Lock()
		}
		n := min(len(t.waiters), maxRunnable())
		for _, w := range t.waiters[:n] {
			close(w.released)
		}
		t.waiters = t.waiters[n:]
	}
}

// delay returns how long the oldest waiter has waited, or 0 if there is none.
func (t *throttle) delay() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiters) == 0 {
		return 0
	}
	return time.Since(t.waiters[0].since)
}

// isRunQueueLong reports whether too many goroutines wait for a processor. t.mu is held.
func (t *throttle) isRunQueueLong() bool {
	t.sample[0].Name = "/sched/goroutines/runnable:goroutines"
	metrics.Read(t.sample[:])
	value := t.sample[0].Value
	return value.Kind() == metrics.KindUint64 && value.Uint64() > uint64(maxRunnable())
}

func maxRunnable() int { return runnablePerProcessor * runtime.GOMAXPROCS(0) }
