// Package heap tunes the Go runtime for a process with hundreds of megabytes of state and bursty
// writes. It adjusts GOGC and the memory limit, and requests transparent huge pages.
//
// It doesn't force free memory back to the OS after a burst, because that would cut the write
// throughput of the next burst by a quarter.
package heap

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/metasrv/metasrv/internal/sleep"
)

// tuneInterval is the interval between heap tuning passes.
const tuneInterval = time.Second

// Tuner adjusts the garbage collector and the huge pages of the Go heap. Create only one per
// process.
type Tuner struct {
	pages hugePageRanges
	// gcPercent is the current GOGC value.
	gcPercent int
	// limit is the initial memory limit in bytes, or 0. currentLimit is the limit after
	// adjustMemoryLimit.
	limit, currentLimit int64
}

// NewTuner derives Go's memory limit from the cgroup limit, and returns a Tuner. It also requests
// huge pages for future allocations, if the system supports them.
func NewTuner(logger *slog.Logger) *Tuner {
	found := setMemoryLimit(logger)
	h := &Tuner{gcPercent: minGCPercent, limit: found, currentLimit: found}
	h.pages.extend(0)
	return h
}

// Tune periodically adjusts the heap settings until ctx is done. It leaves GOGC alone if the
// environment sets it.
func (h *Tuner) Tune(ctx context.Context) {
	paced := os.Getenv("GOGC") == ""
	if paced {
		defer debug.SetGCPercent(debug.SetGCPercent(h.gcPercent))
	}
	for range sleep.Every(ctx, tuneInterval) {
		live, held, counted := readHeapSizes()
		if paced {
			h.setGCPercent(live)
		}
		h.adjustMemoryLimit(counted)
		if h.pages.needsExtension(held) {
			h.pages.extend(held)
		}
	}
}

// readHeapSizes returns three byte counts: the live heap after the last GC, the memory that the
// heap retains, and the memory that counts toward Go's limit.
func readHeapSizes() (live, held, counted uint64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	for _, s := range samples[1:4] {
		held += s.Value.Uint64()
	}
	return samples[0].Value.Uint64(), held, samples[4].Value.Uint64() - samples[5].Value.Uint64()
}
