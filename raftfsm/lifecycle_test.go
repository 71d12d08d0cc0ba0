package raftfsm

import (
	"context"
	"sync"
	"testing"
	"time"
)

// doneFuture is a future with a response.
type doneFuture struct{}

func (doneFuture) Error() error { return nil }

// A closing member can wait for raft's responses although other goroutines still send requests.
func TestFuturesAreDrainedDuringNewCalls(t *testing.T) {
	n := &lifecycle{raftDown: t.Context()}
	ctx, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for ctx.Err() == nil {
				_ = n.awaitFuture(ctx, doneFuture{})
			}
		})
	}
	for began := time.Now(); time.Since(began) < time.Second; {
		n.futures.wait()
	}
	stop()
	callers.Wait()
}
