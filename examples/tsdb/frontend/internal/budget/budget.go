// Package budget refuses SQL statements before they exhaust the memory of the process.
//
// It measures the heap, so no operator has to report what it keeps or frees. Statements report only
// what they produce. That decides when the heap is measured, and which statement is refused first.
package budget

import (
	"cmp"
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/dolthub/vitess/go/mysql"
	"github.com/dustin/go-humanize"

	"github.com/metasrv/metasrv/client/resources"
)

// assumedMemory is the size of a machine whose system doesn't report it.
const assumedMemory = 16 << 30

// Budget is the memory that all statements of a process share.
type Budget struct {
	configured, machine int64
	// reserved and kept are the sums over all accounts.
	reserved, kept atomic.Int64
	// measuring makes large statements pause during a garbage collection.
	measuring sync.Mutex
	// admitting is the queue of Account.Admit.
	admitting sync.Mutex
}

// New returns a budget of limit bytes. 0 means half of the memory that the process may use.
func New(limit int64) *Budget {
	b := &Budget{configured: limit, machine: cmp.Or(int64(resources.NewMeter().Capacity().GetMemoryBytes()), assumedMemory)}
	b.limitGarbage()
	return b
}

// usable returns the bytes that the heap may have. RLIMIT_DATA can change at any time. It also
// counts the stacks of threads, and pages that the heap has returned to the system.
func (b *Budget) usable() int64 {
	var data syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_DATA, &data); err != nil {
		return b.machine
	}
	return min(b.machine, int64(min(data.Cur, math.MaxInt64))/4*3)
}

func (b *Budget) limit() int64 { return cmp.Or(b.configured, b.usable()/2) }

// WriteLimit returns the part of the budget that one write may use, in bytes.
func (b *Budget) WriteLimit() int64 { return b.limit() / 3 * 2 }

// bytesPerConnection is an upper bound for the memory of an idle connection.
const bytesPerConnection = 128 << 10

// MaxConnections returns the number of SQL connections that leave memory for statements.
func (b *Budget) MaxConnections() int { return int(b.limit() / bytesPerConnection) }

// limitGarbage lowers Go's memory limit. Without one, the heap doubles between two collections.
func (b *Budget) limitGarbage() {
	if limit := max(b.usable()/5*4, b.configured); limit < debug.SetMemoryLimit(-1) {
		debug.SetMemoryLimit(limit)
	}
}

// check returns an error unless more bytes fit beside the live heap. A statement that has produced
// little may exceed the limit by up to a quarter, so that the large statements are refused first.
func (a *Account) check(more int64, reserve bool) error {
	b := a.budget
	b.measuring.Lock()
	defer b.measuring.Unlock()
	b.limitGarbage()
	limit := b.limit()
	produced, others := a.unsent.Load()+more, b.reserved.Load()-a.reserved.Load()
	allowed := limit + max(0, limit/4-produced) - more - others
	if a.heapBytes() > allowed+limit/8 { // the eighth is for garbage, and spaces the collections
		if runtime.GC(); a.heapBytes() > allowed {
			return b.exhausted()
		}
	}
	if reserve {
		a.setReserved(max(more, a.reserved.Load()))
	}
	return nil
}

func (b *Budget) exhausted() error {
	return mysql.NewSQLError(mysql.EROutOfMemory, "HY001",
		"the statement doesn't fit into the %s that all statements share (--max-sql-memory): make it smaller, or run it when others have ended",
		humanize.IBytes(uint64(b.limit())))
}

// sliceEntryBytes is the size of a row in a slice of rows.
const sliceEntryBytes = 24

// heapBytes returns the size of all objects, including garbage, and of all stacks. It adds headroom
// for slices of the statement's items to grow: a slice is copied at once, and leaves a gap behind.
func (a *Account) heapBytes() int64 {
	samples := []metrics.Sample{
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/gc/heap/allocs-by-size:bytes"}, {Name: "/gc/heap/frees-by-size:bytes"},
	}
	metrics.Read(samples)
	objects, stacks := int64(samples[0].Value.Uint64()), int64(samples[1].Value.Uint64())
	allocated, freed := samples[2].Value.Float64Histogram(), samples[3].Value.Float64Histogram()
	large := objects
	for i := range len(allocated.Counts) - 1 { // the last bucket has no upper bound
		large -= int64(allocated.Counts[i]-freed.Counts[i]) * int64(allocated.Buckets[i+1]-1)
	}
	return objects + stacks + 3*min(large, a.items.Load()*sliceEntryBytes)
}
