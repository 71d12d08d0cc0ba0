package cluster

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
)

// admissionController implements admission control for writes. Each region has its own queue, so a
// stalled region doesn't block the others. A full queue rejects writes immediately, which preserves
// throughput under overload.
type admissionController struct {
	log overloadLog

	mu sync.Mutex
	// queues holds a queue for each region with in-flight writes.
	queues map[metasrv.RegionID]*regionQueue
}

// regionWriteSize is the number of bytes that one write sends to one region.
type regionWriteSize struct {
	region metasrv.RegionID
	bytes  int
}

// admit enqueues a write at each of the given regions, and returns their tickets in the same order.
// The caller must release each ticket. If any queue is full, it returns OverloadedError and no
// tickets.
func (a *admissionController) admit(demands ...regionWriteSize) ([]*admissionTicket, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if err := a.checkCapacityLocked(demands, now); err != nil {
		return nil, err
	}
	tickets := make([]*admissionTicket, len(demands))
	for i, d := range demands {
		tickets[i] = a.enqueueLocked(d, now)
	}
	return tickets, nil
}

// checkCapacity returns OverloadedError if the queue of any given region is full. It enqueues
// nothing.
func (a *admissionController) checkCapacity(demands []regionWriteSize) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.checkCapacityLocked(demands, time.Now())
}

// checkCapacityLocked returns OverloadedError if the queue of any given region is full. The caller
// must hold a.mu.
func (a *admissionController) checkCapacityLocked(demands []regionWriteSize, now time.Time) error {
	var longest time.Duration
	for _, d := range demands {
		q := a.queues[d.region]
		p := newTicket(q, d.bytes)
		if q == nil || q.canAdmit(p) {
			continue
		}
		longest = max(longest, q.retryAfter(p, now))
		a.logRefusal(q)
	}
	if longest == 0 {
		return nil
	}
	return &OverloadedError{longest}
}

// forceAdmit enqueues a write at one region even if the queue is full. It is used when a route
// change moves rows of an admitted write to another region.
func (a *admissionController) forceAdmit(d regionWriteSize) *admissionTicket {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.enqueueLocked(d, time.Now())
}

// enqueueLocked appends a new ticket to the queue of d's region, creating the queue if needed. The
// caller must hold a.mu.
func (a *admissionController) enqueueLocked(d regionWriteSize, now time.Time) *admissionTicket {
	q := a.queues[d.region]
	if q == nil {
		if a.queues == nil {
			a.queues = map[metasrv.RegionID]*regionQueue{}
		}
		q = &regionQueue{admission: a, region: d.region, sampleStart: now, sampleEnd: now}
		a.queues[d.region] = q
	}
	p := newTicket(q, d.bytes)
	q.add(p)
	return p
}

// isAnyQueueFull reports whether any region would refuse a write of the given size.
func (a *admissionController) isAnyQueueFull(bytes int) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := newTicket(nil, bytes)
	for _, q := range a.queues {
		if !q.canAdmit(p) {
			return true
		}
	}
	return false
}

func (a *admissionController) logRefusal(q *regionQueue) {
	a.log.warn("writes are refused: there are more than the region can store", "region_id", q.region, "waiting_bytes", q.backlogBytes)
}
