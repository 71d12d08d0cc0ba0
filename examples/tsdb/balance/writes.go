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
	mu     sync.Mutex
	all    []write
	failed int
	err    error // the last error
}

type write struct {
	at   time.Time
	took time.Duration
}

func (w *writeLog) add(at time.Time, took time.Duration, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.failed, w.err = w.failed+1, err
		return
	}
	w.all = append(w.all, write{at, took})
}

// span is the time interval from begin to end.
type span struct{ begin, end time.Time }

func (s span) contains(at time.Time) bool { return !at.Before(s.begin) && at.Before(s.end) }

// latency summarises the durations of a set of writes.
type latency struct {
	count    int
	p50, p99 time.Duration
}

// during returns the latency of the writes that began in one of the spans.
func (w *writeLog) during(spans ...span) latency {
	w.mu.Lock()
	defer w.mu.Unlock()
	var took loadgen.Histogram
	for _, write := range w.all {
		if slices.ContainsFunc(spans, func(s span) bool { return s.contains(write.at) }) {
			took.Add(write.took)
		}
	}
	return latency{int(took.Count()), took.Quantile(0.5), took.Quantile(0.99)}
}

// String implements fmt.Stringer.
func (l latency) String() string {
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
