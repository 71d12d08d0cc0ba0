// Package phi computes how unlikely a silence is, given the intervals between earlier arrivals. It
// is the accrual failure detector of Hayashibara, Défago, Yared and Katayama (2004). It reads no
// clock and makes no decisions.
package phi

import (
	"math"
	"time"
)

const (
	// windowSize is the number of intervals that are remembered.
	windowSize = 64
	// minIntervals is the number of intervals that Phi needs.
	minIntervals = 16
	// maxPhi is the highest result of Phi. Higher numbers would mean nothing.
	maxPhi = 100
)

// History has the last intervals between arrivals. Its zero value is empty.
type History struct {
	// intervals are in seconds.
	intervals   [windowSize]float32
	count, next int
	last        time.Time
}

// Arrive records an arrival. An arrival that isn't later than the previous one is ignored.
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

// Resume records an arrival without its interval, because the receiver was paused before it.
func (h *History) Resume(at time.Time) { h.last = at }

// Forget removes all intervals.
func (h *History) Forget() { *h = History{} }

// Phi returns -log10 of the probability that the next arrival takes longer than until now. The
// result is between 0 and 100. A phi of 8 stands for a probability of 1 in 10^8, if the intervals
// stay as they were. Phi never falls while nothing arrives. known is false if there are too few
// intervals.
//
// minDeviation is the smallest standard deviation that is assumed, because arrivals don't stay
// perfectly regular.
func (h *History) Phi(now time.Time, minDeviation time.Duration) (phi float64, known bool) {
	if h.count < minIntervals {
		return 0, false
	}
	mean, deviation := h.meanAndDeviation()
	deviation = max(deviation, minDeviation.Seconds())
	if deviation <= 0 {
		return 0, false
	}
	// This is the tail of the normal distribution. Far out it is too small for a float64.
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
