package raftfsm

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

const (
	// writeLatencySampleCount is the number of recent log writes by which a disk's speed is judged.
	writeLatencySampleCount = 3
	// A disk is slow if each sampled write took at least minSlowWriteLatency, and at least
	// slowWriteFactor times as long as on the other voters.
	minSlowWriteLatency = 100 * time.Millisecond
	slowWriteFactor     = 4
	// referenceWriteBytes is the reference size for write latencies: the latency of a larger write
	// is scaled down to this size. Otherwise a member that catches up with large writes would
	// appear slow.
	referenceWriteBytes = 1 << 20
)

// writeLatencies holds the latencies of the most recent log writes, oldest first. It is immutable.
type writeLatencies []time.Duration

// writeLatencyTracker records the latencies of this member's recent log writes. It needs no lock,
// because log writes never overlap.
type writeLatencyTracker struct {
	times atomic.Pointer[writeLatencies]
}

func (t *writeLatencyTracker) record(w logstore.Write) {
	took := time.Duration(float64(w.Took) / max(1, float64(w.Bytes)/referenceWriteBytes))
	before := t.latest()
	times := append(slices.Clone(before[max(0, len(before)+1-writeLatencySampleCount):]), took)
	t.times.Store(&times)
}

func (t *writeLatencyTracker) latest() writeLatencies {
	if times := t.times.Load(); times != nil {
		return *times
	}
	return nil
}

// longest returns the highest latency, or 0 if there are no samples.
func (times writeLatencies) longest() time.Duration {
	return slices.Max(append(writeLatencies{0}, times...))
}

// median returns the median time. times must not be empty.
func (times writeLatencies) median() time.Duration {
	return slices.Sorted(slices.Values(times))[len(times)/2]
}

// isLatencyOutlier reports whether the given write latency is much higher than the latency at which
// the other voters could commit. That baseline is the median latency of the slowest member in their
// fastest quorum.
func isLatencyOutlier(latency time.Duration, others []writeLatencies, majority int) bool {
	var medians []time.Duration
	for _, times := range others {
		if len(times) > 0 {
			medians = append(medians, times.median())
		}
	}
	slices.Sort(medians)
	return latency >= minSlowWriteLatency && len(medians) >= majority && latency >= slowWriteFactor*medians[majority-1]
}
