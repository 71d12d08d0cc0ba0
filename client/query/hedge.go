package query

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/metasrv/metasrv/client"
)

// HedgeConfig says when ReadAny asks another replica. A field that isn't positive has its default.
type HedgeConfig struct {
	// AcceptDelay is how long a replica may take to accept a query. The default is 100 ms.
	AcceptDelay time.Duration
	// ResultDelay is how long it may then take to begin its result. The default is 1 s.
	ResultDelay time.Duration
	// MaxDuplicates is how many reads may run on two replicas at a time. It keeps expensive queries
	// from doubling the load. The default is 2.
	MaxDuplicates int
}

// Hedger limits the hedged reads of a process. It is safe for concurrent use.
type Hedger struct {
	acceptDelay, resultDelay time.Duration
	// duplicates is a semaphore.
	duplicates chan struct{}
}

// NewHedger returns a Hedger.
func NewHedger(c HedgeConfig) *Hedger {
	return &Hedger{
		acceptDelay: cmp.Or(max(0, c.AcceptDelay), 100*time.Millisecond),
		resultDelay: cmp.Or(max(0, c.ResultDelay), time.Second),
		duplicates:  make(chan struct{}, cmp.Or(max(0, c.MaxDuplicates), 2)),
	}
}

// Receiver is the result of one replica, such as a gRPC stream.
type Receiver[T any] interface {
	// Recv returns the next part, or io.EOF itself after the last part.
	Recv() (T, error)
}

// OpenFunc sends a query to a replica, and returns when the replica has accepted it. The call and
// the Receiver must fail when ctx is done. Calls may be concurrent.
type OpenFunc[T any] func(ctx context.Context, replica client.Endpoint) (Receiver[T], error)

// UnservedError means that each replica failed before its first part, so the read may be retried.
type UnservedError struct {
	// Errors has one error for each attempt, or client.ErrRegionUnavailable if there is none.
	Errors []error
}

// Error returns the messages of all replicas.
func (e *UnservedError) Error() string { return errors.Join(e.Errors...).Error() }

// Unwrap returns e.Errors.
func (e *UnservedError) Unwrap() []error { return e.Errors }

// ReadAny passes the result of exactly one replica to emit. It asks the task's endpoints in order,
// and asks the next one when a replica fails or is slow (Dean and Barroso, "The Tail at Scale").
// The first replica that begins its result wins. If none does, the error is an *UnservedError.
// A client.ThrottledError ends the read, unless an earlier replica has yet to respond.
func ReadAny[T any](ctx context.Context, h *Hedger, task client.ReadTask, open OpenFunc[T], emit func(T) error) error {
	if len(task.Endpoints) == 0 {
		return &UnservedError{[]error{client.ErrRegionUnavailable.With("region %s has no leader", task.Region.ID)}}
	}
	r := newRace(h, task.Endpoints, open)
	defer r.goroutines.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	won, err := r.run(ctx)
	if err != nil {
		return err
	}
	for part, err := won.first, won.err; !isEnd(err); part, err = won.result.Recv() {
		if err == nil {
			err = emit(part)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func isEnd(err error) bool {
	return err == io.EOF //nolint:errorlint // a wrapped io.EOF is a broken connection
}
