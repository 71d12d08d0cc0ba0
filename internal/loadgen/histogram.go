package loadgen

import (
	"math"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Histogram is an HdrHistogram of durations, with an exact minimum, mean and maximum. The zero
// value is empty. It is not safe for concurrent use.
type Histogram struct {
	buckets       *hdrhistogram.Histogram
	count         uint64
	sum, min, max time.Duration
}

// maxDuration is the upper bound of the last bucket, which also counts longer durations.
const maxDuration = 1<<40 - 1 // 18 minutes

// newBuckets returns buckets with a precision of two significant digits.
func newBuckets() *hdrhistogram.Histogram { return hdrhistogram.New(1, maxDuration, 2) }

// Add counts one duration.
func (h *Histogram) Add(d time.Duration) {
	if h.count == 0 {
		h.buckets, h.min = newBuckets(), d
	}
	_ = h.buckets.RecordValue(int64(min(max(d, 0), maxDuration))) // the value is in range
	h.count++
	h.sum += d
	h.min, h.max = min(h.min, d), max(h.max, d)
}

// Merge adds the counts of other.
func (h *Histogram) Merge(other *Histogram) {
	if other.count == 0 {
		return
	}
	if h.count == 0 {
		h.buckets, h.min = newBuckets(), other.min
	}
	h.buckets.Merge(other.buckets)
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

// Quantile returns the duration at quantile q, such as 0.99. It overestimates by at most 1/128.
func (h *Histogram) Quantile(q float64) time.Duration {
	if h.count == 0 {
		return 0
	}
	// Round the rank up, as the nearest-rank method requires. hdrhistogram would round it to the
	// nearest integer.
	rank := math.Ceil(q * float64(h.count))
	return min(time.Duration(h.buckets.ValueAtPercentile(100*rank/float64(h.count))), h.max)
}

// HistogramBar is one row of a histogram for display.
type HistogramBar struct {
	// UpTo is the inclusive upper bound of the row. It is a power of two in microseconds.
	UpTo  time.Duration
	Count uint64
}

// Bars regroups the counts into power-of-two rows, from the first non-empty row to the last.
func (h *Histogram) Bars() []HistogramBar {
	if h.count == 0 {
		return nil
	}
	var bars []HistogramBar
	for _, bucket := range h.buckets.Distribution() {
		if bucket.Count == 0 {
			continue
		}
		top := time.Microsecond
		for top < min(time.Duration(bucket.To), h.max) {
			top *= 2
		}
		for len(bars) > 0 && bars[len(bars)-1].UpTo < top/2 {
			bars = append(bars, HistogramBar{UpTo: 2 * bars[len(bars)-1].UpTo})
		}
		if len(bars) == 0 || bars[len(bars)-1].UpTo < top {
			bars = append(bars, HistogramBar{UpTo: top})
		}
		bars[len(bars)-1].Count += uint64(bucket.Count)
	}
	return bars
}
