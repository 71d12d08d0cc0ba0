package heap

import (
	"math"
	"runtime/debug"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// hardLimit returns the bytes at which the kernel kills the process: the lower of the cgroup limit
// and the physical memory. It returns math.MaxInt64 if both are unknown.
var hardLimit = sync.OnceValue(func() uint64 {
	limit := uint64(math.MaxInt64)
	for _, source := range []func() (uint64, error){memlimit.FromCgroup, memlimit.FromSystem} {
		if bytes, err := source(); err == nil && bytes > 0 {
			limit = min(limit, bytes)
		}
	}
	return limit
})

// UsableBytes returns how much live data the process can hold. That is an estimate unless Go has
// an effective memory limit.
func UsableBytes() (bytes uint64, isEstimate bool) {
	return usableBytes(uint64(debug.SetMemoryLimit(-1)), hardLimit())
}

// usableBytes returns Go's memory limit, if that takes effect before the hard limit. Otherwise the
// heap may double between two collections, so only half of the hard limit is usable.
func usableBytes(goLimit, hard uint64) (bytes uint64, isEstimate bool) {
	if goLimit <= hard {
		return goLimit, false
	}
	return hard / 2, true
}

// LiveBytes returns the size of the heap after the last garbage collection.
func LiveBytes() uint64 {
	live, _, _ := readHeapSizes()
	return live
}
