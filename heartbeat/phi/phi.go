// Package phi implements the phi accrual failure detector of Hayashibara, Défago, Yared and
// Katayama (2004). It estimates how unlikely a heartbeat delay is, given earlier intervals. The
// caller supplies the time and the threshold.
package phi

import (
	"math"
	"time"
)

const (
	// windowSize is the number of intervals that are remembered.
	windowSize = 64
	// minIntervals is the minimum number of samples for which Phi returns a result.
	minIntervals = 16
	// maxPhi caps the result of Phi.
	maxPhi = 100
)

// History is a sliding window of the intervals between heartbeat arrivals. Its zero value is empty.
type History struct {
	// intervals is a ring buffer of interval lengths, in seconds.
	intervals   [windowSize]float32
	count, next int
	last        time.Time
}

// Arrive records that a heartbeat arrived at the given time. It ignores a time that isn't after the
// previous arrival.
func (h *History) Arrive(at time.Time) {
	if !h.last.IsZero() {
		if !at.After(h.last) {
			return
		}
		h.intervals[h.next] = float32(at.Sub(h.last).Seconds())
		h.next = (h.next + 1) % windowSize
		h.count = min(h.count+1, windowSize)
	}
	h.last = at
}

// Resume records an arrival without adding an interval. Use it after the receiver was paused, which
// would distort the interval.
func (h *History) Resume(at time.Time) { h.last = at }

// Forget removes all intervals.
func (h *History) Forget() { *h = History{} }

// Phi returns -log10 of the probability that the next arrival is later than now, capped at 100. For
// example, 8 means a probability of 1 in 10^8. The value never decreases between arrivals. known is
// false if there are too few samples.
//
// minDeviation is a lower bound for the standard deviation, so that very regular arrivals don't
// make the detector oversensitive.
func (h *History) Phi(now time.Time, minDeviation time.Duration) (phi float64, known bool) {
	if h.count < minIntervals {
		return 0, false
	}
	mean, deviation := h.meanAndDeviation()
	deviation = max(deviation, minDeviation.Seconds())
	if deviation <= 0 {
		return 0, false
	}
	// Compute the upper tail probability of the normal distribution. It underflows to 0 for very
	// long delays.
	tail := math.Erfc((now.Sub(h.last).Seconds()-mean)/(deviation*math.Sqrt2)) / 2
	if tail <= 0 {
		return maxPhi, true
	}
	return min(max(0, -math.Log10(tail)), maxPhi), true
}

// meanAndDeviation returns the mean and the standard deviation of the intervals.
func (h *History) meanAndDeviation() (mean, deviation float64) {
	for _, d := range h.intervals[:h.count] {
		mean += float64(d)
	}
	mean /= float64(h.count)
	for _, d := range h.intervals[:h.count] {
		deviation += (float64(d) - mean) * (float64(d) - mean)
	}
	return mean, math.Sqrt(deviation / float64(h.count))
}
