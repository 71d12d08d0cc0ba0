package member

import (
	"context"
	"sync"
)

// Shutdown tells waiting calls which phase of a graceful shutdown has begun. The member serves
// other requests in all phases.
//
//  1. The member resigns. This ends the calls whose callers can't keep their place at another
//     member. Their claims are withdrawn, which only the metasrv leader can do.
//  2. The member hands the leadership over.
//  3. The member ends all streams and waiting calls, and names the new metasrv leader to their
//     callers.
type Shutdown struct {
	// Resigning and Ending are contexts that end when the first and the last phase begin. Their
	// cause is the error for clients.
	Resigning, Ending context.Context
	resign, end       context.CancelCauseFunc

	// mu orders Join and the end of resigning. No call can join after resigning has ended.
	mu sync.Mutex
	// joined counts the calls that must end before the leadership is handed over.
	joined sync.WaitGroup
}

func newShutdown() *Shutdown {
	o := &Shutdown{}
	o.Resigning, o.resign = context.WithCancelCause(context.Background())
	o.Ending, o.end = context.WithCancelCause(context.Background())
	return o
}

// Run runs the phases. handOver must return when another member leads, or when its time is over.
func (o *Shutdown) Run(cause error, handOver func()) {
	o.mu.Lock()
	o.resign(cause)
	o.mu.Unlock()
	o.joined.Wait()
	handOver()
	o.end(cause)
}

// Join adds a call that must end before the leadership is handed over. The call must call Leave
// when it ends. Join returns false once the member resigns.
func (o *Shutdown) Join() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.Resigning.Err() != nil {
		return false
	}
	o.joined.Add(1)
	return true
}

// Leave ends a call that Join has added.
func (o *Shutdown) Leave() { o.joined.Done() }

// CancelWith returns a context that ends with ctx, or when a phase of the shutdown begins. In the
// second case it has the cause of the phase.
func CancelWith(ctx, phase context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	unlink := context.AfterFunc(phase, func() { cancel(context.Cause(phase)) })
	return ctx, func() {
		unlink()
		cancel(nil)
	}
}
