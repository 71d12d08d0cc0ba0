package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
)

// requestOverheadBytes is the fixed overhead that admission control adds to the size of each
// request.
const requestOverheadBytes = 128

// admissionTicket represents an admitted write in one region's queue.
type admissionTicket struct {
	queue *regionQueue
	// rowBytes is the size of the write's rows for this region, capped at maxTicketBytes.
	// requestBytes is the size of the write's largest request.
	rowBytes, requestBytes int
	// bypassesQueue is true for a small write that is sent without waiting in the queue.
	bypassesQueue bool
	// inFlightBytes is the size of this write's in-flight request, or 0.
	inFlightBytes int
}

func newTicket(q *regionQueue, rows int) *admissionTicket {
	return &admissionTicket{queue: q, rowBytes: min(rows, maxTicketBytes), requestBytes: min(rows, sparse.BatchBytes) + requestOverheadBytes}
}

// release removes the ticket from its queue. The write must have no request in progress.
func (p *admissionTicket) release() {
	a := p.queue.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	p.queue.remove(p)
}

// beginRequest blocks until the in-flight limit allows the write's next request. If it returns nil,
// the caller must call endRequest.
func (p *admissionTicket) beginRequest(ctx context.Context) error {
	if p.bypassesQueue {
		return nil
	}
	q, a := p.queue, p.queue.admission
	a.mu.Lock()
	if !q.mustWait(p.requestBytes) {
		q.inFlightBytes += p.requestBytes
		p.inFlightBytes = p.requestBytes
		a.mu.Unlock()
		return nil
	}
	t := &blockedRequest{bytes: p.requestBytes, ready: make(chan struct{})}
	q.waiting = append(q.waiting, t)
	a.mu.Unlock()
	select {
	case <-t.ready:
		p.inFlightBytes = p.requestBytes
		return nil
	case <-ctx.Done():
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if i := slices.Index(q.waiting, t); i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	} else {
		q.inFlightBytes -= t.bytes
	}
	q.wakeWaiters()
	return context.Cause(ctx)
}

// endRequest frees the request's share of the in-flight limit. stored is the number of row bytes
// acknowledged, or 0 on failure.
func (p *admissionTicket) endRequest(stored int) {
	q, a := p.queue, p.queue.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	if stored > 0 {
		q.recordAckedBytes(stored+requestOverheadBytes, time.Now())
	}
	q.inFlightBytes -= p.inFlightBytes
	p.inFlightBytes = 0
	q.wakeWaiters()
}

// recordOverload shrinks the queue's congestion window after the datanode rejected a request as
// overloaded.
func (p *admissionTicket) recordOverload() {
	a := p.queue.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	p.queue.shrinkWindow(time.Now())
}

// recordUnavailable records that the region is unavailable, so that the outage doesn't lower its
// throughput estimate.
func (p *admissionTicket) recordUnavailable() {
	a := p.queue.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	p.queue.excludeDowntime(time.Now())
}
