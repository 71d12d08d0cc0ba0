package raftfsm

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// lifecycle tracks whether a member has started, failed or closed, and its goroutines.
type lifecycle struct {
	log *slog.Logger

	// started is closed when raft runs. Other members may send requests before that.
	started chan struct{}
	// ctx ends when the member closes.
	ctx    context.Context
	cancel context.CancelFunc
	// down ends when raft has stopped or the member has failed. Raft completes no future after
	// that.
	down    context.Context
	setDown context.CancelFunc
	// raftCallers tracks the goroutines that send requests to raft, and wg tracks all others.
	raftCallers, wg sync.WaitGroup
	futures         pendingFutures
	// failed is closed after failure is set.
	failed   chan struct{}
	failure  error
	failOnce sync.Once
}

func newLifecycle(log *slog.Logger) *lifecycle {
	lc := &lifecycle{log: log, started: make(chan struct{}), failed: make(chan struct{})}
	lc.ctx, lc.cancel = context.WithCancel(context.Background())
	lc.down, lc.setDown = context.WithCancel(context.Background())
	return lc
}

// awaitFuture waits until a future completes, ctx ends or raft has stopped, whichever is first.
func (lc *lifecycle) awaitFuture(ctx context.Context, future raft.Future) error {
	select {
	case err := <-lc.futureDone(future):
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-lc.down.Done():
		return cmp.Or(lc.err(), lc.down.Err())
	}
}

// funcFuture is a raft.Future that calls a blocking function.
type funcFuture func() error

// Error calls the function and returns its error.
func (c funcFuture) Error() error { return c() }

// futureDone returns a channel that gets the error of a future.
func (lc *lifecycle) futureDone(future raft.Future) <-chan error {
	done := make(chan error, 1)
	lc.futures.begin()
	go func() {
		defer lc.futures.end()
		done <- future.Error()
	}()
	return done
}

// drainTimeout limits how long a closing node waits for pending futures. A metasrv leader that
// reaches no majority gives up within LeaderLease.
const drainTimeout = 2 * time.Second

// drainFutures waits until all futures have completed, but at most for drainTimeout. It must be
// called before raft stops, because raft may then never complete them.
func (lc *lifecycle) drainFutures() {
	responded := make(chan struct{})
	go func() {
		lc.raftCallers.Wait()
		lc.futures.wait()
		close(responded)
	}()
	select {
	case <-responded:
	case <-time.After(drainTimeout):
	}
}

// pendingFutures counts the raft futures that have not completed. Unlike with a sync.WaitGroup, new
// requests may begin during a wait.
type pendingFutures struct {
	mu    sync.Mutex
	count int
	// drained is closed when count falls to 0.
	drained chan struct{}
}

func (f *pendingFutures) begin() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count++; f.count == 1 {
		f.drained = make(chan struct{})
	}
}

func (f *pendingFutures) end() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count--; f.count == 0 {
		close(f.drained)
	}
}

// wait returns once all futures have completed.
func (f *pendingFutures) wait() {
	f.mu.Lock()
	open, none := f.count, f.drained
	f.mu.Unlock()
	if open > 0 {
		<-none
	}
}

// fail records why the member can't go on. The process must end.
func (lc *lifecycle) fail(err error) {
	lc.failOnce.Do(func() {
		lc.failure = err
		lc.log.Error("this member has failed and must stop", "error", err)
		close(lc.failed)
	})
}

// err implements Node.Err.
func (lc *lifecycle) err() error {
	select {
	case <-lc.failed:
		return lc.failure
	default:
		return nil
	}
}
