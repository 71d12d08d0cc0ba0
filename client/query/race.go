package query

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv/client"
)

// race finds the replica that first begins its result. Any number of replicas may be asked at a
// time, but only one runs the query, or two with a slot of the Hedger.
type race[T any] struct {
	hedger     *Hedger
	open       OpenFunc[T]
	events     chan event[T]
	goroutines sync.WaitGroup

	// queue has the replicas that are left to ask.
	queue []client.Endpoint
	// opening attempts wait to be accepted, and running attempts wait for their first part.
	opening, running []*attempt
	errs             []error
	// acceptLate and resultLate are the timers of the two delays.
	acceptLate, resultLate <-chan time.Time
	// wantedSlot is the Hedger's semaphore while the race waits for a slot, and otherwise nil.
	wantedSlot chan<- struct{}
	hasSlot    bool
}

// attempt is a query to one replica.
type attempt struct {
	replica client.Endpoint
	cancel  context.CancelFunc
}

// event says that an attempt was accepted, has begun its result, or has failed.
type event[T any] struct {
	*attempt
	accepted bool
	// result is set if the result has begun. Its first Recv returned first and err.
	result Receiver[T]
	first  T
	err    error
}

func newRace[T any](h *Hedger, replicas []client.Endpoint, open OpenFunc[T]) *race[T] {
	return &race[T]{hedger: h, open: open, events: make(chan event[T]), queue: slices.Clone(replicas)}
}

// run returns the event of the winner, and cancels the other attempts.
func (r *race[T]) run(ctx context.Context) (event[T], error) {
	defer r.releaseSlot()
	r.askNext(ctx)
	for len(r.opening)+len(r.running) > 0 {
		select {
		case <-ctx.Done():
			return event[T]{}, context.Cause(ctx)
		case <-r.acceptLate:
			r.askNext(ctx)
		case <-r.resultLate:
			if !r.hasSlot {
				r.wantedSlot = r.hedger.duplicates
			}
		case r.wantedSlot <- struct{}{}:
			r.wantedSlot, r.hasSlot = nil, true
			r.askNext(ctx)
		case e := <-r.events:
			if r.handle(ctx, e) {
				return e, nil
			}
		}
		if len(r.opening)+len(r.running) < 2 {
			r.releaseSlot()
		}
	}
	return event[T]{}, &UnservedError{r.errs}
}

// handle applies e, and reports whether its attempt has won.
func (r *race[T]) handle(ctx context.Context, e event[T]) (won bool) {
	switch {
	case !remove(&r.opening, e.attempt) && !remove(&r.running, e.attempt): // it was cancelled
	case e.accepted:
		for _, slower := range r.opening {
			slower.cancel()
			r.queue = append(r.queue, slower.replica)
		}
		r.opening, r.running = nil, append(r.running, e.attempt)
		r.acceptLate, r.resultLate, r.wantedSlot = nil, time.After(r.hedger.resultDelay), nil
	case e.result == nil:
		e.cancel()
		r.errs = append(r.errs, e.err)
		if throttled, ok := client.AsThrottled(e.err); ok {
			r.askAgainAfter(e.replica, throttled.RetryAfter)
		} else {
			r.askNext(ctx)
		}
	default:
		for _, loser := range slices.Concat(r.opening, r.running) {
			loser.cancel()
		}
		return true
	}
	return false
}

// askAgainAfter postpones the next attempt, because a limit is for the whole table. That attempt
// happens only if an earlier one still hangs then.
func (r *race[T]) askAgainAfter(replica client.Endpoint, delay time.Duration) {
	r.queue = slices.Insert(r.queue, 0, replica)
	due := time.After(max(delay, r.hedger.acceptDelay))
	if len(r.running) > 0 {
		r.acceptLate, r.resultLate = nil, due
	} else {
		r.acceptLate = due
	}
}

// askNext starts an attempt on the next replica, if one is left.
func (r *race[T]) askNext(ctx context.Context) {
	if len(r.queue) == 0 {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	a := &attempt{replica: r.queue[0], cancel: cancel}
	r.queue, r.opening, r.acceptLate = r.queue[1:], append(r.opening, a), time.After(r.hedger.acceptDelay)
	r.goroutines.Go(func() { r.report(ctx, r.ask(ctx, a)) })
}

// ask runs an attempt up to its first part, and returns the outcome.
func (r *race[T]) ask(ctx context.Context, a *attempt) event[T] {
	result, err := r.open(ctx, a.replica)
	if err != nil {
		return event[T]{attempt: a, err: err}
	}
	r.report(ctx, event[T]{attempt: a, accepted: true})
	first, err := result.Recv()
	if err != nil && !isEnd(err) {
		return event[T]{attempt: a, err: err}
	}
	return event[T]{attempt: a, result: result, first: first, err: err}
}

func (r *race[T]) report(ctx context.Context, e event[T]) {
	select {
	case r.events <- e:
	case <-ctx.Done():
	}
}

func (r *race[T]) releaseSlot() {
	if r.hasSlot {
		<-r.hedger.duplicates
		r.hasSlot = false
	}
}

// remove deletes a from list, and reports whether it was there.
func remove(list *[]*attempt, a *attempt) bool {
	i := slices.Index(*list, a)
	if i >= 0 {
		*list = slices.Delete(*list, i, i+1)
	}
	return i >= 0
}
