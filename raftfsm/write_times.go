package raftfsm

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

const (
	// writeSamples is the number of recent log writes by which a disk's speed is judged.
	writeSamples = 3
	// A disk is slow if each sampled write took at least slowWrite, and at least slowFactor times
	// as long as on the other voters.
	slowWrite  = 100 * time.Millisecond
	slowFactor = 4
	// writeSampleBytes is the size to which the latency of larger writes is normalized. Otherwise a
	// member that catches up with large writes would appear slow.
	writeSampleBytes = 1 << 20
)

// writeTimes holds the latencies of the most recent log writes, oldest first. It is immutable.
type writeTimes []time.Duration

// writeTimer records the latencies of this member's recent log writes. It needs no lock, because
// log writes never overlap.
type writeTimer struct{ times atomic.Pointer[writeTimes] }

func (t *writeTimer) record(w logstore.Write) {
	took := time.Duration(float64(w.Took) / max(1, float64(w.Bytes)/writeSampleBytes))
	before := t.latest()
	times := append(slices.Clone(before[max(0, len(before)+1-writeSamples):]), took)
	t.times.Store(&times)
}

func (t *writeTimer) latest() writeTimes {
	if times := t.times.Load(); times != nil {
		return *times
	}
	return nil
}

// longest returns the highest latency, or 0 if there are no samples.
func (times writeTimes) longest() time.Duration { return slices.Max(append(writeTimes{0}, times...)) }

// median returns the median time. times must not be empty.
func (times writeTimes) median() time.Duration {
	return slices.Sorted(slices.Values(times))[len(times)/2]
}

// isSlow reports whether the write latency took is much higher than on the other voters. The
// baseline is the latency at which those voters could commit: the slowest median in their fastest
// quorum.
func isSlow(took time.Duration, others []writeTimes, majority int) bool {
	var medians []time.Duration
	for _, times := range others {
		if len(times) > 0 {
			medians = append(medians, times.median())
		}
	}
	slices.Sort(medians)
	return took >= slowWrite && len(medians) >= majority && took >= slowFactor*medians[majority-1]
}
