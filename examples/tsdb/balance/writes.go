package main

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// writeLog records write latencies and failures.
type writeLog struct {
	mu      sync.Mutex
	samples []writeSample
	failed  int
	err     error // the last error
}

type writeSample struct {
	startedAt time.Time
	latency   time.Duration
}

func (w *writeLog) add(at time.Time, took time.Duration, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.failed, w.err = w.failed+1, err
		return
	}
	w.samples = append(w.samples, writeSample{at, took})
}

// timeSpan is the time interval from begin to end.
type timeSpan struct{ begin, end time.Time }

func (s timeSpan) contains(at time.Time) bool { return !at.Before(s.begin) && at.Before(s.end) }

// latencySummary summarises the durations of a set of writes.
type latencySummary struct {
	count    int
	p50, p99 time.Duration
}

// latencyDuring returns the latency of the writes that began in one of the spans.
func (w *writeLog) latencyDuring(spans ...timeSpan) latencySummary {
	w.mu.Lock()
	defer w.mu.Unlock()
	var took loadgen.Histogram
	for _, write := range w.samples {
		if slices.ContainsFunc(spans, func(s timeSpan) bool { return s.contains(write.startedAt) }) {
			took.Add(write.latency)
		}
	}
	return latencySummary{int(took.Count()), took.Quantile(0.5), took.Quantile(0.99)}
}

// String implements fmt.Stringer.
func (l latencySummary) String() string {
	if l.count == 0 {
		return "no writes"
	}
	return fmt.Sprintf("p50 %3d ms, p99 %3d ms, %d writes", l.p50.Milliseconds(), l.p99.Milliseconds(), l.count)
}

// failures returns how many writes failed, and the last error.
func (w *writeLog) failures() (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failed, w.err
}
