package cluster

import (
	"context"
	"slices"
	"time"
)

// requestBytes is the fixed overhead that admission control adds to the size of each request.
const requestBytes = 128

// ticket represents an admitted write in one region's queue.
type ticket struct {
	queue *regionQueue
	// rowBytes is the size of the write's rows for this region, capped at maxReserved. requestBytes
	// is the size of its largest request.
	rows, request int
	// overtakes is true for a small write that is sent without waiting in the queue.
	overtakes bool
	// sending is the size of this write's in-flight request, or 0.
	sending int
}

func newTicket(q *regionQueue, rows int) *ticket {
	return &ticket{queue: q, rows: min(rows, maxReserved), request: min(rows, chunkBytes) + requestBytes}
}

// leave removes the ticket from its queue. The write must have no request in progress.
func (p *ticket) leave() {
	a := p.queue.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	p.queue.remove(p)
}

// begin blocks until the in-flight limit allows the write's next request. If it returns nil, the
// caller must call endRequest.
func (p *ticket) begin(ctx context.Context) error {
	if p.overtakes {
		return nil
	}
	q, a := p.queue, p.queue.admission
	a.mu.Lock()
	if !q.mustWait(p.request) {
		q.inFlight += p.request
		p.sending = p.request
		a.mu.Unlock()
		return nil
	}
	t := &waiter{bytes: p.request, ready: make(chan struct{})}
	q.waiting = append(q.waiting, t)
	a.mu.Unlock()
	select {
	case <-t.ready:
		p.sending = p.request
		return nil
	case <-ctx.Done():
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if i := slices.Index(q.waiting, t); i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	} else {
		q.inFlight -= t.bytes
	}
	q.admit()
	return context.Cause(ctx)
}

// end frees the request's share of the in-flight limit. stored is the number of row bytes
// acknowledged, or 0 on failure.
func (p *ticket) end(stored int) {
	q, a := p.queue, p.queue.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	if stored > 0 {
		q.recordStored(stored+requestBytes, time.Now())
	}
	q.inFlight -= p.sending
	p.sending = 0
	q.admit()
}

// refused shrinks the queue's congestion window after the datanode rejected a request as
// overloaded.
func (p *ticket) refused() {
	a := p.queue.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	p.queue.slowDown(time.Now())
}

// interrupted records that the region is unavailable, so that the outage doesn't lower its
// throughput estimate.
func (p *ticket) interrupted() {
	a := p.queue.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	p.queue.skip(time.Now())
}
