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
	// writeUnitBytes and readUnitBytes are the sizes of a write and a read capacity unit, in bytes.
	writeUnitBytes = 1 << 10
	readUnitBytes  = 4 << 10
	// computeUnitCPUTime is the CPU time of a compute capacity unit.
	computeUnitCPUTime = time.Millisecond
)

// UnitCounter counts a datanode's load in read, write and compute capacity units. Set it as
// HeartbeatConfig.Units to have heartbeats report the counts. The zero value is ready for use. Its
// methods are safe for concurrent use.
type UnitCounter struct {
	mu sync.Mutex
	// active lists the replicas with unreported counts or a running query.
	active []*ReplicaCounter

	// limiter is nil until EnforceLimits.
	limiter atomic.Pointer[TableLimiter]
}

// Replica returns a new counter for the given replica, which the caller should keep and reuse. If a
// replica has several counters, heartbeats report their sum.
func (c *UnitCounter) Replica(region metasrv.RegionID, replica metasrv.ReplicaID) *ReplicaCounter {
	return &ReplicaCounter{parent: c, key: replicaKey{uint64(region), uint64(replica)}}
}

// drainCounts returns and resets the counts of all replicas. It also returns the number of running
// queries.
func (c *UnitCounter) drainCounts() usageCounts {
	if c == nil {
		return usageCounts{}
	}
	c.mu.Lock()
	active := c.active
	c.active = nil
	c.mu.Unlock()
	total := usageCounts{regions: make(map[replicaKey]capacityUnits, len(active))}
	for _, r := range active {
		if units := r.drainCounts(); units != (capacityUnits{}) {
			total.node = total.node.plus(units)
			key := r.currentKey()
			total.regions[key] = total.regions[key].plus(units)
		}
	}
	return total
}

// ReplicaCounter counts the capacity units that a replica serves. Its methods are safe for
// concurrent use.
type ReplicaCounter struct {
	parent *UnitCounter
	// mu guards the replica in key.
	key replicaKey

	rcus, wcus atomic.Uint64
	// cpu is the CPU time of queries, in ns. queries is the number of queries in progress.
	cpu, queries atomic.Int64
	// isActive is true if the replica is in the active list of its UnitCounter.
	isActive atomic.Bool

	mu sync.Mutex
	// queryTimers lists the running calls of Query.
	queryTimers []*queryCPUTimer
}

// CountAs makes r count for the replica of other, which must be in the same region. It is for a
// counter that was needed before its replica had an id.
func (r *ReplicaCounter) CountAs(other *ReplicaCounter) {
	key := other.currentKey()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.key.replica = key.replica
}

func (r *ReplicaCounter) currentKey() replicaKey {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.key
}

// Wrote counts a stored write whose rows total the given number of bytes. It charges one write
// capacity unit per KB, rounded up. Call it on followers too, but not for a new replica's catch-up
// traffic.
func (r *ReplicaCounter) Wrote(bytes int) {
	r.wcus.Add(bytesToUnits(bytes, writeUnitBytes))
	r.markActive()
}

// Read counts a served read whose rows total the given number of bytes. It charges one read
// capacity unit per 4 KB, rounded up, also to the limit of the table.
func (r *ReplicaCounter) Read(bytes int) {
	units := bytesToUnits(bytes, readUnitBytes)
	r.parent.tableLimiter().current()[metasrv.RegionID(r.key.region).Table()].reads.charge(units)
	r.rcus.Add(units)
	r.markActive()
}

// Query calls run and returns its error. It charges one compute capacity unit per millisecond of
// the calling goroutine's CPU time, or of elapsed time outside Linux. Heartbeats report a long
// query while it runs.
//
// run is locked to an OS thread even while it blocks, so limit the number of concurrent calls.
//
// For a query that uses other goroutines or processes, use BeginQuery and EndQuery.
func (r *ReplicaCounter) Query(run func() error) error {
	runtime.LockOSThread() // so that the CPU time of the thread belongs to the query
	defer runtime.UnlockOSThread()
	q := &queryCPUTimer{clock: newThreadCPUClock()}
	q.lastReading = q.clock.now()
	r.mu.Lock()
	r.queryTimers = append(r.queryTimers, q)
	r.mu.Unlock()
	r.BeginQuery()
	defer func() {
		r.mu.Lock()
		r.queryTimers = slices.DeleteFunc(r.queryTimers, func(other *queryCPUTimer) bool { return other == q })
		rest := q.cpuSinceLastCall()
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
	if r.isActive.Load() || !r.isActive.CompareAndSwap(false, true) {
		return
	}
	r.parent.mu.Lock()
	defer r.parent.mu.Unlock()
	r.parent.active = append(r.parent.active, r)
}

// drainCounts returns and resets the replica's counts.
func (r *ReplicaCounter) drainCounts() capacityUnits {
	r.isActive.Store(false) // clear first, so that a concurrent count reactivates the replica
	r.mu.Lock()
	for _, q := range r.queryTimers {
		r.cpu.Add(int64(q.cpuSinceLastCall()))
	}
	r.mu.Unlock()
	units := capacityUnits{rcus: r.rcus.Swap(0), wcus: r.wcus.Swap(0)}
	if whole := r.cpu.Load() / int64(computeUnitCPUTime); whole > 0 {
		r.cpu.Add(-whole * int64(computeUnitCPUTime)) // keep the remainder for the next report
		units.ccus = uint64(whole)
	}
	if queries := r.queries.Load(); queries > 0 {
		units.queries = uint32(queries)
		r.markActive()
	}
	return units
}

// bytesToUnits divides a number of bytes by the size of a unit, rounding up. The result is at least
// 1.
func bytesToUnits(bytes, unit int) uint64 {
	return uint64(max(1, (bytes+unit-1)/unit))
}

// queryCPUTimer tracks the CPU time of a query that is locked to one OS thread.
type queryCPUTimer struct {
	clock threadCPUClock
	// lastReading is the clock reading up to which CPU time has been charged.
	lastReading time.Duration
}

// cpuSinceLastCall returns the CPU time used since the last call. The caller holds
// ReplicaCounter.mu, which keeps the query's thread from exiting.
func (q *queryCPUTimer) cpuSinceLastCall() time.Duration {
	now := q.clock.now()
	used := max(0, now-q.lastReading)
	q.lastReading = now
	return used
}
