package trail

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// maxQueued is the capacity of an outbox. A full outbox drops its oldest call.
	maxQueued = 10_000
	// maxBatch is the maximum number of calls per delivery. A batch of this size fits into one raft
	// command.
	maxBatch = 256
	// minBackoff and maxBackoff bound the wait between two attempts.
	minBackoff, maxBackoff = 50 * time.Millisecond, time.Second
)

// deliverFunc writes calls to a destination, and returns how many it wrote. first is the sequence
// number of calls[0].
type deliverFunc func(ctx context.Context, first uint64, calls []*metasrvpb.AuditedCall) (int, error)

// outbox queues audited calls for one destination. It delivers them in order, and retries with
// backoff.
type outbox struct {
	deliver        deliverFunc
	log            *slog.Logger
	failures, lost prometheus.Counter
	// wake notifies run that a call was queued.
	wake chan struct{}

	mu    sync.Mutex
	queue []*metasrvpb.AuditedCall
	// firstSeq is the sequence number of the oldest queued call. Sequence numbers start at 1.
	firstSeq uint64
	// failing is set after a failure, until the next success.
	failing bool
	// attemptDone is closed and replaced after each delivery attempt.
	attemptDone chan struct{}
}

func newOutbox(deliver deliverFunc, log *slog.Logger, failures, lost prometheus.Counter) *outbox {
	return &outbox{deliver: deliver, log: log, failures: failures, lost: lost, wake: make(chan struct{}, 1), firstSeq: 1, attemptDone: make(chan struct{})}
}

// add queues c and returns its sequence number.
func (o *outbox) add(c *metasrvpb.AuditedCall) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.queue) == maxQueued {
		o.dropOldest(1)
		o.lost.Inc()
	}
	o.queue = append(o.queue, c)
	select {
	case o.wake <- struct{}{}:
	default:
	}
	return o.firstSeq + uint64(len(o.queue)) - 1
}

func (o *outbox) dropOldest(n int) {
	clear(o.queue[:n])
	o.queue = o.queue[n:]
	o.firstSeq += uint64(n)
}

// run delivers queued calls until ctx is done.
func (o *outbox) run(ctx context.Context) {
	pause := minBackoff
	for ctx.Err() == nil {
		first, calls := o.nextBatch()
		if len(calls) == 0 {
			select {
			case <-o.wake:
			case <-ctx.Done():
			}
			continue
		}
		delivered, err := o.deliver(ctx, first, calls)
		o.finishAttempt(first+uint64(delivered), err)
		if err == nil {
			pause = minBackoff
			continue
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		pause = min(2*pause, maxBackoff)
	}
}

// nextBatch returns the next batch to deliver, and the sequence number of its first call.
func (o *outbox) nextBatch() (uint64, []*metasrvpb.AuditedCall) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.firstSeq, append([]*metasrvpb.AuditedCall(nil), o.queue[:min(len(o.queue), maxBatch)]...)
}

// finishAttempt removes the delivered calls from the queue. It logs the first failure and the
// recovery.
func (o *outbox) finishAttempt(next uint64, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if next > o.firstSeq {
		o.dropOldest(int(next - o.firstSeq))
	}
	switch {
	case err != nil:
		o.failures.Inc()
		if !o.failing {
			o.log.Error("audited calls can't be written; they are kept in memory, and written later", "waiting", len(o.queue), "error", err)
		}
	case o.failing:
		o.log.Info("audited calls are written again")
	}
	o.failing = err != nil
	close(o.attemptDone)
	o.attemptDone = make(chan struct{})
}

// wait blocks until the call with the given sequence number is delivered, delivery is failing, or
// ctx is done.
func (o *outbox) wait(ctx context.Context, number uint64) {
	o.waitUntil(ctx, func() bool { return o.firstSeq > number || o.failing })
}

// drain waits until the queue is empty or ctx is done. It returns the number of undelivered calls.
func (o *outbox) drain(ctx context.Context) int {
	o.waitUntil(ctx, func() bool { return len(o.queue) == 0 })
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.queue)
}

// waitUntil blocks until cond returns true or ctx is done. It rechecks after each delivery attempt,
// with o.mu held.
func (o *outbox) waitUntil(ctx context.Context, cond func() bool) {
	for {
		o.mu.Lock()
		tried, done := o.attemptDone, cond()
		o.mu.Unlock()
		if done {
			return
		}
		select {
		case <-tried:
		case <-ctx.Done():
			return
		}
	}
}
