package raftfsm

import (
	"context"
	"sync"
	"testing"
	"time"
)

// raftAnswer is a future with an answer.
type raftAnswer struct{}

func (raftAnswer) Error() error { return nil }

// A closing member can wait for raft's answers although other goroutines still send requests.
func TestAnswersAreAwaitedWhileCallersCome(t *testing.T) {
	n := &lifecycle{down: t.Context()}
	ctx, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for ctx.Err() == nil {
				_ = n.awaitFuture(ctx, raftAnswer{})
			}
		})
	}
	for began := time.Now(); time.Since(began) < time.Second; {
		n.futures.wait()
	}
	stop()
	callers.Wait()
}
