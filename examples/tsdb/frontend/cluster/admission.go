package cluster

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
)

// admission controls how many writes are in progress. Each region has a queue of its own, so a
// region that takes no writes doesn't hold up writes to other regions. When the queue of a region
// is full, further writes are refused at once. So an overloaded frontend still stores writes at its
// maximum rate.
type admission struct {
	log overloadLog

	mu sync.Mutex
	// queues has the regions with writes in progress.
	queues map[metasrv.RegionID]*regionQueue
}

// demand is the size of the rows that a write has for one region, in bytes.
type demand struct {
	region metasrv.RegionID
	bytes  int
}

// enter gives the write a ticket in the queue of each region, in the order of the demands. The
// caller must call leave for each ticket. If a queue is full, enter returns OverloadedError and no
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

// check returns OverloadedError if enter would return it.
func (a *admission) check(demands []demand) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.refusal(demands, time.Now())
}

// refusal returns OverloadedError if one of the queues is full. a.mu is held.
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

// join is like enter for one region, but never refuses. It is for rows of a write in progress that
// now belong to another region.
func (a *admission) join(d demand) *ticket {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.add(d, time.Now())
}

// add adds a ticket to the queue of a region. a.mu is held.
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
