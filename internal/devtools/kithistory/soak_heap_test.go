package kithistory

import (
	"fmt"
	"math"
	"path/filepath"
	"testing"
	"time"
)

const (
	// minHeapRun is the shortest run whose first quarter covers the warm-up of the members.
	minHeapRun = 20 * time.Minute
	// maxHeapGrowth bounds the growth of all three members together.
	maxHeapGrowth = 3 * megabyte
)

// heapSample is the sum of the members' memory. A sum doesn't depend on which member leads.
type heapSample struct {
	at             time.Duration
	live, resident int64
	// buffers has the changes for watches and the cached log entries. They have fixed limits, but
	// a light load takes many hours to reach them.
	buffers int64
}

func (h heapSample) String() string {
	return fmt.Sprintf("live heap %s, of which bounded buffers %s, resident %s", inMB(h.live), inMB(h.buffers), inMB(h.resident))
}

// heapSamples is sorted by time.
type heapSamples []heapSample

// lowest returns the smallest heap without buffers in a quarter of the run, from 1 to 4. A leak
// raises the minimum, and a burst of requests doesn't.
func (all heapSamples) lowest(quarter time.Duration) (bytes int64, found bool) {
	length := all[len(all)-1].at
	bytes = math.MaxInt64
	for _, h := range all {
		if h.at > length*(quarter-1)/4 && h.at <= length*quarter/4 {
			bytes = min(bytes, h.live-h.buffers)
			found = true
		}
	}
	return bytes, found
}

// checkGrowth returns the growth from the second quarter to the last, and an error if it is large.
func (all heapSamples) checkGrowth() (int64, error) {
	early, found := all.lowest(2)
	if !found {
		return 0, fmt.Errorf("none of %d samples of the heaps is in the second quarter", len(all))
	}
	late, _ := all.lowest(4)
	if late-early > maxHeapGrowth {
		return late - early, fmt.Errorf("VIOLATION: without their buffers, the members' heaps have grown from %s to %s", inMB(early), inMB(late))
	}
	return late - early, nil
}

// sampleHeaps adds a sample, and saves the heap profiles beside the logs.
func (s *soak) sampleHeaps() heapSample {
	sum := heapSample{at: time.Since(s.began)}
	for _, m := range s.Members {
		live, err := m.LiveHeap(s.t.Context(), filepath.Join(s.Dir, fmt.Sprintf("%s-minute-%.0f.heap", m.ID, sum.at.Minutes())))
		must(s.t, err)
		metrics, err := m.Metrics(s.t.Context())
		must(s.t, err)
		sum.live += live
		sum.resident += metrics["process_resident_memory_bytes"]
		sum.buffers += metrics["metasrv_feed_bytes"] + metrics["metasrv_log_cache_bytes"]
	}
	s.heaps = append(s.heaps, sum)
	return sum
}

// checkHeaps checks that the members' heaps level off.
func (s *soak) checkHeaps() {
	s.logf("SUMMARY: the members began with %v, and ended with %v", s.heaps[0], s.heaps[len(s.heaps)-1])
	if *duration < minHeapRun {
		s.logf("SUMMARY: only a run of %s checks that their heaps level off", minHeapRun)
		return
	}
	growth, err := s.heaps.checkGrowth()
	s.logf("SUMMARY: without buffers, their heaps grew by %s from the second quarter to the last", inMB(growth))
	if err != nil {
		s.t.Error(err)
	}
}

func TestOnlyALeakCountsAsGrowthOfTheHeap(t *testing.T) {
	for name, test := range map[string]struct {
		sample func(minute int64) heapSample
		want   int64
	}{
		"leak":    {func(minute int64) heapSample { return heapSample{live: minute * megabyte} }, 30 * megabyte},
		"warm-up": {func(minute int64) heapSample { return heapSample{live: min(minute, 15) * megabyte} }, 0},
		"bursts":  {func(minute int64) heapSample { return heapSample{live: minute % 2 * minute * megabyte} }, 0},
		"buffers": {func(minute int64) heapSample { return heapSample{live: minute * megabyte, buffers: minute * megabyte} }, 0},
	} {
		var all heapSamples
		for minute := range int64(61) {
			h := test.sample(minute)
			h.at = time.Duration(minute) * time.Minute
			all = append(all, h)
		}
		growth, err := all.checkGrowth()
		if growth != test.want {
			t.Errorf("%s: the growth is %s, want %s", name, inMB(growth), inMB(test.want))
		}
		if (err != nil) != (test.want > 0) {
			t.Errorf("%s: the error is %v", name, err)
		}
	}
}
