package member

import (
	"context"
	"sync"
)

// Shutdown signals the phases of a graceful shutdown to blocked calls. Other requests are served in
// all phases.
//
//  1. Cancel the lock waits that can't be resumed on another member. This comes first, because only
//     the metasrv leader can remove them from their queues.
//  2. Transfer leadership.
//  3. Cancel all streams and remaining blocked calls, and redirect their clients to the new leader.
type Shutdown struct {
	// Resigning is cancelled when shutdown begins, and Closing after the leadership transfer. Their
	// context.Cause is the error to return to clients.
	Resigning, Closing             context.Context
	cancelResigning, cancelClosing context.CancelCauseFunc

	// mu serializes TryBeginCall with the cancellation of Resigning, so that no call joins after
	// shutdown has begun.
	mu sync.Mutex
	// activeCalls counts the calls that must finish before leadership is transferred.
	activeCalls sync.WaitGroup
}

func newShutdown() *Shutdown {
	o := &Shutdown{}
	o.Resigning, o.cancelResigning = context.WithCancelCause(context.Background())
	o.Closing, o.cancelClosing = context.WithCancelCause(context.Background())
	return o
}

// Run executes the shutdown phases in order. handOver must return once another member is leader, or
// after a timeout.
func (o *Shutdown) Run(cause error, handOver func()) {
	o.mu.Lock()
	o.cancelResigning(cause)
	o.mu.Unlock()
	o.activeCalls.Wait()
	handOver()
	o.cancelClosing(cause)
}

// TryBeginCall registers a call that must finish before leadership is transferred. The caller must
// call EndCall when done. TryBeginCall returns false if shutdown has already begun.
func (o *Shutdown) TryBeginCall() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.Resigning.Err() != nil {
		return false
	}
	o.activeCalls.Add(1)
	return true
}

// EndCall marks a call registered by TryBeginCall as finished.
func (o *Shutdown) EndCall() { o.activeCalls.Done() }

// WithShutdownCancel returns a child of ctx that is also cancelled when the given shutdown phase
// begins. The child inherits the phase's cancellation cause.
func WithShutdownCancel(ctx, phase context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	unlink := context.AfterFunc(phase, func() { cancel(context.Cause(phase)) })
	return ctx, func() {
		unlink()
		cancel(nil)
	}
}
