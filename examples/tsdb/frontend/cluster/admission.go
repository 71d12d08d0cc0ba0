package cluster

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
)

// admission implements admission control for writes. Each region has its own queue, so a stalled
// region doesn't block the others. A full queue rejects writes immediately, which preserves
// throughput under overload.
type admission struct {
	log overloadLog

	mu sync.Mutex
	// queues holds a queue for each region with in-flight writes.
	queues map[metasrv.RegionID]*regionQueue
}

// demand is the number of bytes that one write sends to one region.
type demand struct {
	region metasrv.RegionID
	bytes  int
}

// enter enqueues a write at each of the given regions, and returns their tickets in the same order.
// The caller must release each ticket. If any queue is full, it returns OverloadedError and no
// tickets.
func (a *admission) enter(demands ...demand) ([]*ticket, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if err := a.refusal(demands, now); err != nil {
		return nil, err
	}
	tickets := make([]*ticket, len(demands))
	for i, d := range demands {
		tickets[i] = a.add(d, now)
	}
	return tickets, nil
}

// check returns OverloadedError if the queue of any given region is full. It enqueues nothing.
func (a *admission) check(demands []demand) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.refusal(demands, time.Now())
}

// refusal returns OverloadedError if the queue of any given region is full. The caller must hold
// a.mu.
func (a *admission) refusal(demands []demand, now time.Time) error {
	var longest time.Duration
	for _, d := range demands {
		q := a.queues[d.region]
		p := newTicket(q, d.bytes)
		if q == nil || q.accepts(p) {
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

// join enqueues a write at one region even if the queue is full. It is used when a route change
// moves rows of an admitted write to another region.
func (a *admission) join(d demand) *ticket {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.add(d, time.Now())
}

// add appends a new ticket to the queue of d's region, creating the queue if needed. The caller
// must hold a.mu.
func (a *admission) add(d demand, now time.Time) *ticket {
	q := a.queues[d.region]
	if q == nil {
		if a.queues == nil {
			a.queues = map[metasrv.RegionID]*regionQueue{}
		}
		q = &regionQueue{admission: a, region: d.region, measured: now, counted: now}
		a.queues[d.region] = q
	}
	p := newTicket(q, d.bytes)
	q.add(p)
	return p
}

// anyFull reports whether any region would refuse a write of the given size.
func (a *admission) anyFull(bytes int) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := newTicket(nil, bytes)
	for _, q := range a.queues {
		if !q.accepts(p) {
			return true
		}
	}
	return false
}

func (a *admission) logRefusal(q *regionQueue) {
	a.log.warn("writes are refused: there are more than the region can store", "region_id", q.region, "waiting_bytes", q.backlog)
}
