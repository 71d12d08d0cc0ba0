package cluster

import (
	"context"
	"slices"
	"time"
)

// requestBytes is the overhead that each request counts for, in addition to its rows.
const requestBytes = 128

// ticket is the entry of a write in the queue of one region.
type ticket struct {
	queue *regionQueue
	// rows is the size of the rows for the region, but maxReserved at most. request is the size of
	// the largest request. Both are in bytes.
	rows, request int
	// overtakes means that the requests don't wait. The write is small.
	overtakes bool
	// sending is the size of the request in progress in bytes, or 0.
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

// begin waits until a request may be sent. If it returns nil, the caller must call end.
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

// end ends a request. stored is the size of its rows in bytes, or 0 if they were not acknowledged.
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

// refused records that the datanode refused the request because of overload.
func (p *ticket) refused() {
	a := p.queue.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	p.queue.slowDown(time.Now())
}

// interrupted records that the region takes no writes. The time since it last stored a request
// doesn't count for the rate.
func (p *ticket) interrupted() {
	a := p.queue.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	p.queue.skip(time.Now())
}
