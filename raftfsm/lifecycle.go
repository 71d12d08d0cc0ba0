package raftfsm

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// lifecycle tracks a member's goroutines and whether the member has started, failed or closed.
type lifecycle struct {
	log *slog.Logger

	// started is closed once raft is running. Requests from other members can arrive earlier.
	started chan struct{}
	// ctx is cancelled when the member closes.
	ctx    context.Context
	cancel context.CancelFunc
	// raftDown is cancelled when raft has stopped or the member has failed. Pending raft futures
	// never complete after that.
	raftDown     context.Context
	markRaftDown context.CancelFunc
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
	lc.raftDown, lc.markRaftDown = context.WithCancel(context.Background())
	return lc
}

// awaitFuture waits until future completes, ctx is done or raft has stopped, whichever is first.
func (lc *lifecycle) awaitFuture(ctx context.Context, future raft.Future) error {
	select {
	case err := <-lc.futureResultChan(future):
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-lc.raftDown.Done():
		return cmp.Or(lc.err(), lc.raftDown.Err())
	}
}

// funcFuture is a raft.Future that calls a blocking function.
type funcFuture func() error

// Error calls the function and returns its error.
func (c funcFuture) Error() error { return c() }

// futureResultChan returns a channel that receives the result of future when it completes.
func (lc *lifecycle) futureResultChan(future raft.Future) <-chan error {
	done := make(chan error, 1)
	lc.futures.begin()
	go func() {
		defer lc.futures.end()
		done <- future.Error()
	}()
	return done
}

// futureDrainTimeout is how long a closing Node waits for pending raft futures. It is ample,
// because a leader without a quorum fails its futures within Timing.LeaderLease.
const futureDrainTimeout = 2 * time.Second

// drainFutures waits up to futureDrainTimeout for all pending raft futures. Call it before raft
// stops, because a stopped raft may never complete them.
func (lc *lifecycle) drainFutures() {
	responded := make(chan struct{})
	go func() {
		lc.raftCallers.Wait()
		lc.futures.wait()
		close(responded)
	}()
	select {
	case <-responded:
	case <-time.After(futureDrainTimeout):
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

// fail records err as the member's fatal error. The process must then exit.
func (lc *lifecycle) fail(err error) {
	lc.failOnce.Do(func() {
		lc.failure = err
		if !errors.Is(err, ErrRestored) {
			lc.log.Error("this member has failed and must stop", "error", err)
		}
		close(lc.failed)
	})
}

// err returns the fatal error of this member, or nil.
func (lc *lifecycle) err() error {
	select {
	case <-lc.failed:
		return lc.failure
	default:
		return nil
	}
}
