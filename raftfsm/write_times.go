package raftfsm

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

const (
	// writeSamples is the number of writes that show the speed of a disk.
	writeSamples = 3
	// A disk is clearly slower than others if each of these writes took slowWrite, and slowFactor
	// times as long as theirs.
	slowWrite  = 100 * time.Millisecond
	slowFactor = 4
	// writeSampleBytes is the size above which the time of a write is scaled down. A member that
	// catches up makes larger writes than the others.
	writeSampleBytes = 1 << 20
)

// writeTimes has the times of the latest writes to a log. The newest is last. It is never changed.
type writeTimes []time.Duration

// writeTimer has the writeTimes of this member. Writes to the log don't overlap.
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

// longest returns the longest time, or 0 if there is none.
func (times writeTimes) longest() time.Duration { return slices.Max(append(writeTimes{0}, times...)) }

// median returns the median time. times must not be empty.
func (times writeTimes) median() time.Duration {
	return slices.Sorted(slices.Values(times))[len(times)/2]
}

// isSlow reports whether a write that took so long is clearly slower than the writes of the other
// voters. It compares with the slowest member of the fastest majority among them, because each
// commit waits for a majority.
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
