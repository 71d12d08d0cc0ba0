// Package heap tunes Go's heap for a process with hundreds of megabytes of state, which changes in
// bursts. It sets how far the heap grows before garbage is collected, and the size of its pages.
//
// After a burst, the heap keeps its memory, except for what Go's runtime returns by itself. If all
// free memory is returned, the next burst reaches only three quarters of the writes a second.
package heap

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// period is the interval at which the heap is checked.
const period = time.Second

// Heap tunes Go's heap. A process has only one.
type Heap struct {
	pages pages
	// growth is by how many percent the heap may grow before garbage is collected.
	growth int
	// limit is the initial memory limit in bytes, or 0. currentLimit is the limit after
	// adjustLimit.
	limit, currentLimit int64
}

// Prepare sets the memory limit of the process for Go's heap. It also requests huge pages for the
// memory that is allocated from now on, if the system has them.
func Prepare(logger *slog.Logger) *Heap {
	found := setMemoryLimit(logger)
	h := &Heap{growth: minGrowth, limit: found, currentLimit: found}
	h.pages.extend(0)
	return h
}

// Tune tunes the heap until ctx ends. If the operator has set GOGC, Tune doesn't change when
// garbage is collected.
func (h *Heap) Tune(ctx context.Context) {
	paced := os.Getenv("GOGC") == ""
	if paced {
		defer debug.SetGCPercent(debug.SetGCPercent(h.growth))
	}
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		live, held, counted := sizes()
		if paced {
			h.setGCPercent(live)
		}
		h.adjustLimit(counted)
		if h.pages.needsExtension(held) {
			h.pages.extend(held)
		}
	}
}

// sizes returns how many bytes were live at the last collection, and how many the heap holds.
// counted is the memory in bytes that Go compares with its memory limit.
func sizes() (live, held, counted uint64) {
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
