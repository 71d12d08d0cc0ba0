package server

import (
	"context"
	"errors"
	"sync"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/rpcspec"
)

// orderlyStop tells waiting calls which phase of an orderly stop has begun. The member answers
// other requests in all phases.
//
//  1. The member resigns. This ends the calls whose callers can't keep their place at another
//     member. Their claims are withdrawn, which only the metasrv leader can do.
//  2. The member hands the leadership over.
//  3. The member ends all streams and waiting calls, and names the new metasrv leader to their
//     callers.
type orderlyStop struct {
	// resigning and ending are contexts that end when the first and the last phase begin. Their
	// cause is the error for clients.
	resigning, ending context.Context
	resign, end       context.CancelCauseFunc

	// mu orders join and the end of resigning. No call can join after resigning has ended.
	mu sync.Mutex
	// unclaimed counts the calls that must end before the leadership is handed over.
	unclaimed sync.WaitGroup
}

func newOrderlyStop() *orderlyStop {
	o := &orderlyStop{}
	o.resigning, o.resign = context.WithCancelCause(context.Background())
	o.ending, o.end = context.WithCancelCause(context.Background())
	return o
}

// run runs the phases. handOver must return when another member leads, or when its time is over.
func (o *orderlyStop) run(why error, handOver func()) {
	o.mu.Lock()
	o.resign(why)
	o.mu.Unlock()
	o.unclaimed.Wait()
	handOver()
	o.end(why)
}

// join adds a call that must end before the leadership is handed over. The call must call leave
// when it ends. join returns false once the member resigns.
func (o *orderlyStop) join() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.resigning.Err() != nil {
		return false
	}
	o.unclaimed.Add(1)
	return true
}

func (o *orderlyStop) leave() { o.unclaimed.Done() }

// endWith returns a context that ends with ctx, or when a phase of the stop begins. In the second
// case it has the cause of the phase.
func endWith(ctx, phase context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	unlink := context.AfterFunc(phase, func() { cancel(context.Cause(phase)) })
	return ctx, func() {
		unlink()
		cancel(nil)
	}
}

// redirect returns the error for a request that this member has refused, or that has ended with
// err. While the member hands the leadership over, redirect waits until it can name the new metasrv
// leader. Clients can then retry there at once.
func (s *services) redirect(ctx context.Context, method string, err error) error {
	if err == nil || s.stop.resigning.Err() == nil {
		return err
	}
	spec := rpcspec.Of(method)
	forLeader := spec.IsWrite() || spec.IsHeartbeat()
	if !errors.Is(err, metasrv.ErrNotLeader) && (!forLeader || !errors.Is(err, metasrv.ErrNotReady)) {
		return err
	}
	select {
	case <-s.stop.ending.Done():
	case <-ctx.Done():
	}
	if s.leaderElsewhere() == nil {
		return err
	}
	return s.notLeader()
}
