package kithistory

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// minHeapRun is the shortest run whose first half covers the warm-up of the members.
	minHeapRun = 10 * time.Minute
	// maxHeapGrowth bounds the growth of all members together in the second half of a run. Each new
	// table may add maxBytesPerTable, because it stays in the cache of routes, which has a limit.
	maxHeapGrowth    = 3 * megabyte
	maxBytesPerTable = 1000

	// fillerPuts values of fillerBytes replace all changes for watches, and all cached log entries.
	fillerPuts  = 400
	fillerBytes = 128 << 10
	feedMetric  = "metasrv_feed_bytes"
)

// heapSample is the sum of the members' memory. A sum doesn't depend on which member leads.
type heapSample struct {
	live, resident int64
	// buffers is the members' own estimate of the changes for watches and the cached log entries.
	buffers int64
}

func (h heapSample) String() string {
	return fmt.Sprintf("live heap %s, bounded buffers %s, resident %s", inMB(h.live), inMB(h.buffers), inMB(h.resident))
}

// sampleHeaps also saves the heap profiles beside the logs.
func (s *soak) sampleHeaps() (sum heapSample) {
	for _, m := range s.Members {
		live, err := m.LiveHeap(s.t.Context(), filepath.Join(s.Dir, fmt.Sprintf("%s-minute-%.0f.heap", m.ID, time.Since(s.began).Minutes())))
		must(s.t, err)
		metrics, err := m.Metrics(s.t.Context())
		must(s.t, err)
		sum.live += live
		sum.resident += metrics["process_resident_memory_bytes"]
		sum.buffers += metrics[feedMetric] + metrics["metasrv_log_cache_bytes"]
	}
	return sum
}

// heapLevel is the sum of the members' live heaps while their buffers are at a fixed level.
type heapLevel struct {
	bytes int64
	// tables is the number of tables that were created until then.
	tables int
}

// measureHeapLevel takes the lowest of several samples, so that short-lived caches don't count.
func (s *soak) measureHeapLevel() heapLevel {
	s.fillBuffers()
	level := heapLevel{bytes: math.MaxInt64, tables: s.tables}
	for range 5 {
		time.Sleep(3 * time.Second)
		level.bytes = min(level.bytes, s.sampleHeaps().live)
	}
	s.logf("with full buffers, the members' live heaps have %s", inMB(level.bytes))
	return level
}

// fillBuffers brings the buffers of the members to a fixed level. The soak alone needs hours to
// fill them, and their growth would hide a leak. The last put makes the members drop old changes.
func (s *soak) fillBuffers() {
	ctx, cancel := context.WithTimeout(s.t.Context(), soakTimeout)
	defer cancel()
	request := &metasrvpb.PutRequest{Key: []byte("filler"), Value: make([]byte, fillerBytes)}
	var previous int64
	for n := 1; ; n++ {
		_, err := s.Client.Metasrv().Store().Put(ctx, request)
		must(s.t, err)
		if n < fillerPuts {
			continue
		}
		metrics, err := s.Members[0].Metrics(ctx)
		must(s.t, err)
		if metrics[feedMetric] < previous {
			return
		}
		previous = metrics[feedMetric]
	}
}

// measureHeapsIfHalfway sets s.halfway once in a run that is long enough.
func (s *soak) measureHeapsIfHalfway() {
	if s.halfway == nil && *duration >= minHeapRun && time.Since(s.began) >= *duration/2 {
		s.halfway = new(s.measureHeapLevel())
	}
}

// checkHeaps checks that the members' heaps have levelled off.
func (s *soak) checkHeaps() {
	if s.halfway == nil {
		s.logf("SUMMARY: only a run of %s checks that the members' heaps level off", minHeapRun)
		return
	}
	end := s.measureHeapLevel()
	s.logf("SUMMARY: with full buffers, the members' heaps had %s halfway, and %s at the end", inMB(s.halfway.bytes), inMB(end.bytes))
	bound := int64(maxHeapGrowth + maxBytesPerTable*(end.tables-s.halfway.tables))
	if end.bytes-s.halfway.bytes > bound {
		s.t.Errorf("VIOLATION: the members' heaps have grown by more than %s", inMB(bound))
	}
}
