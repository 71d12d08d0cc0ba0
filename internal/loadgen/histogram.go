package loadgen

import (
	"math/bits"
	"time"
)

// Histogram counts durations in buckets, like HdrHistogram. A bucket is at most 1/128 wider than
// its lower bound. A Histogram is not safe for concurrent use. Merge adds the counts of another
// one.
type Histogram struct {
	counts   []uint64
	count    uint64
	sum      time.Duration
	min, max time.Duration
}

const (
	subBits    = 7
	subBuckets = 1 << subBits
	// longest is the longest duration that is counted exactly. Longer ones are counted as longest.
	longest = 1<<40 - 1 // 18 minutes
	buckets = (40 - subBits + 1) * subBuckets
)

// Add counts one duration.
func (h *Histogram) Add(d time.Duration) {
	if h.counts == nil {
		h.counts = make([]uint64, buckets)
		h.min = d
	}
	h.counts[bucketOf(d)]++
	h.count++
	h.sum += d
	h.min, h.max = min(h.min, d), max(h.max, d)
}

// Merge adds the counts of other.
func (h *Histogram) Merge(other *Histogram) {
	if other.count == 0 {
		return
	}
	if h.counts == nil {
		h.counts = make([]uint64, buckets)
		h.min = other.min
	}
	for i, n := range other.counts {
		h.counts[i] += n
	}
	h.count += other.count
	h.sum += other.sum
	h.min, h.max = min(h.min, other.min), max(h.max, other.max)
}

// Count returns the number of durations.
func (h *Histogram) Count() uint64 { return h.count }

// Min returns the shortest duration, or 0 if there is none.
func (h *Histogram) Min() time.Duration { return h.min }

// Max returns the longest duration.
func (h *Histogram) Max() time.Duration { return h.max }

// Mean returns the mean duration.
func (h *Histogram) Mean() time.Duration {
	if h.count == 0 {
		return 0
	}
	return h.sum / time.Duration(h.count)
}

// Quantile returns the duration that the share q of all durations doesn't exceed. For example, q is
// 0.99. The result is at most 1/128 too high.
func (h *Histogram) Quantile(q float64) time.Duration {
	rank := uint64(q * float64(h.count))
	if float64(rank) < q*float64(h.count) {
		rank++
	}
	seen := uint64(0)
	for i, n := range h.counts {
		if seen += n; n > 0 && seen >= rank {
			return min(upperBound(i), h.max)
		}
	}
	return h.max
}

// Bar is one row of a histogram for display.
type Bar struct {
	// UpTo is the longest duration in the row. It is a power of two, in microseconds.
	UpTo  time.Duration
	Count uint64
}

// Bars returns the counts by powers of two of a microsecond, from the first row with a count to the
// last.
func (h *Histogram) Bars() []Bar {
	var bars []Bar
	for i, n := range h.counts {
		if n == 0 {
			continue
		}
		top := time.Microsecond
		for top < min(upperBound(i), h.max) {
			top *= 2
		}
		for len(bars) > 0 && bars[len(bars)-1].UpTo < top/2 {
			bars = append(bars, Bar{UpTo: 2 * bars[len(bars)-1].UpTo})
		}
		if len(bars) == 0 || bars[len(bars)-1].UpTo < top {
			bars = append(bars, Bar{UpTo: top})
		}
		bars[len(bars)-1].Count += n
	}
	return bars
}

func bucketOf(d time.Duration) int {
	v := uint64(min(max(d, 0), longest))
	if v < subBuckets {
		return int(v)
	}
	shift := bits.Len64(v) - subBits - 1
	return shift*subBuckets + int(v>>shift)
}

// upperBound returns the longest duration in a bucket.
func upperBound(i int) time.Duration {
	if i < 2*subBuckets {
		return time.Duration(i)
	}
	shift := i/subBuckets - 1
	return time.Duration((i%subBuckets+subBuckets+1)<<shift - 1)
}
