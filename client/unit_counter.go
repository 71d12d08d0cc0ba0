package client

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// writeUnit and readUnit are the sizes of a write and a read capacity unit, in bytes.
	writeUnit = 1 << 10
	readUnit  = 4 << 10
	// computeUnit is the CPU time of a compute capacity unit.
	computeUnit = time.Millisecond
)

// UnitCounter counts the capacity units that a datanode serves. If HeartbeatConfig.Units has a
// UnitCounter, heartbeats report what it has counted. The zero value is ready for use. Its methods
// are safe for concurrent use.
type UnitCounter struct {
	mu sync.Mutex
	// active has the replicas that have served something since the last report, or serve a query.
	active []*ReplicaCounter
}

// Replica returns a counter for a replica on the datanode. Keep the counter with the replica. If
// there are several counters for a replica, heartbeats report their sum.
func (c *UnitCounter) Replica(region metasrv.RegionID, replica metasrv.ReplicaID) *ReplicaCounter {
	return &ReplicaCounter{parent: c, key: replicaKey{uint64(region), uint64(replica)}}
}

// take returns what was counted since the last call, and the number of queries in progress.
func (c *UnitCounter) take() counts {
	if c == nil {
		return counts{}
	}
	c.mu.Lock()
	active := c.active
	c.active = nil
	c.mu.Unlock()
	total := counts{regions: make(map[replicaKey]capacityUnits, len(active))}
	for _, r := range active {
		if units := r.take(); units != (capacityUnits{}) {
			total.node = total.node.plus(units)
			total.regions[r.key] = total.regions[r.key].plus(units)
		}
	}
	return total
}

// ReplicaCounter counts the capacity units that a replica serves. Its methods are safe for
// concurrent use.
type ReplicaCounter struct {
	parent *UnitCounter
	key    replicaKey

	rcus, wcus atomic.Uint64
	// cpu is the CPU time of queries, in ns. queries is the number of queries in progress.
	cpu, queries atomic.Int64
	// listed is true if the replica is in the active list of its UnitCounter.
	listed atomic.Bool

	mu sync.Mutex
	// measured has the queries in progress whose CPU time Query measures.
	measured []*measuredQuery
}

// Wrote counts a write that the replica has stored. bytes is the size of all rows in the write. The
// write takes one write capacity unit for each KB or part of it. Count it on followers, too,
// but not what a new replica catches up with.
func (r *ReplicaCounter) Wrote(bytes int) {
	r.wcus.Add(unitsOf(bytes, writeUnit))
	r.markActive()
}

// Read counts a read that the replica has served. bytes is the size of all rows that were read. The
// read takes one read capacity unit for each 4 KB or part of it.
func (r *ReplicaCounter) Read(bytes int) {
	r.rcus.Add(unitsOf(bytes, readUnit))
	r.markActive()
}

// Query runs a query in the calling goroutine, and returns its error. It counts one compute
// capacity unit for each millisecond of CPU time that the goroutine uses. Heartbeats report a long
// query while it runs. On other systems than Linux, elapsed time counts as CPU time.
//
// The query holds an operating system thread until run returns, also while it waits. So limit how
// many queries run at the same time, and let the others wait before they call Query.
//
// If other goroutines or processes work for the query, call BeginQuery and EndQuery.
func (r *ReplicaCounter) Query(run func() error) error {
	runtime.LockOSThread() // so that the CPU time of the thread belongs to the query
	defer runtime.UnlockOSThread()
	q := &measuredQuery{clock: newThreadClock()}
	q.counted = q.clock.now()
	r.mu.Lock()
	r.measured = append(r.measured, q)
	r.mu.Unlock()
	r.BeginQuery()
	defer func() {
		r.mu.Lock()
		r.measured = slices.DeleteFunc(r.measured, func(other *measuredQuery) bool { return other == q })
		rest := q.take()
		r.mu.Unlock()
		r.EndQuery(rest)
	}()
	return run()
}

// BeginQuery counts a query as in progress until EndQuery.
func (r *ReplicaCounter) BeginQuery() {
	r.queries.Add(1)
	r.markActive()
}

// EndQuery ends a query that BeginQuery began, and counts its CPU time.
func (r *ReplicaCounter) EndQuery(cpu time.Duration) {
	r.queries.Add(-1)
	r.cpu.Add(int64(max(0, cpu)))
	r.markActive()
}

// markActive makes the next report include the replica. Call it after each change of a count.
func (r *ReplicaCounter) markActive() {
	if r.listed.Load() || !r.listed.CompareAndSwap(false, true) {
		return
	}
	r.parent.mu.Lock()
	defer r.parent.mu.Unlock()
	r.parent.active = append(r.parent.active, r)
}

// take returns the counts since the last call.
func (r *ReplicaCounter) take() capacityUnits {
	r.listed.Store(false) // first, so that a count that comes later lists the replica again
	r.mu.Lock()
	for _, q := range r.measured {
		r.cpu.Add(int64(q.take()))
	}
	r.mu.Unlock()
	units := capacityUnits{rcus: r.rcus.Swap(0), wcus: r.wcus.Swap(0)}
	if whole := r.cpu.Load() / int64(computeUnit); whole > 0 {
		r.cpu.Add(-whole * int64(computeUnit)) // the rest counts later
		units.ccus = uint64(whole)
	}
	if queries := r.queries.Load(); queries > 0 {
		units.queries = uint32(queries)
		r.markActive()
	}
	return units
}

// unitsOf divides a number of bytes by the size of a unit, rounding up. The result is at least 1.
func unitsOf(bytes, unit int) uint64 {
	return uint64(max(1, (bytes+unit-1)/unit))
}

// measuredQuery is a query that runs on one thread.
type measuredQuery struct {
	clock threadClock
	// counted is the time of the clock up to which the query was counted.
	counted time.Duration
}

// take returns the CPU time since the last call. ReplicaCounter.mu is held, so the thread exists.
func (q *measuredQuery) take() time.Duration {
	now := q.clock.now()
	used := max(0, now-q.counted)
	q.counted = now
	return used
}
