package datanode

import (
	"slices"
	"time"
)

const (
	// partTime is the target duration of one part: a group of writes, or a replication message.
	// Other work waits while a part is in progress.
	partTime = 500 * time.Millisecond
	// minPartBytes and maxPartBytes are the limits for the size of a part, in bytes.
	minPartBytes = 64 << 10
	maxPartBytes = 8 << 20
	// initialRate is the assumed throughput before the first measurement, in bytes per second.
	initialRate = 16 << 20
	// measuredParts is how many of the latest parts the estimates are based on.
	measuredParts = 8
	// probeEvery and probeDivisor make every fourth part a quarter as large. Only parts of
	// different sizes show how much of their time is a fixed cost.
	probeEvery   = 4
	probeDivisor = 4
)

// partSizer adapts the size of the next part, a write group or a message, to the time that earlier
// parts took. It assumes that a part costs a fixed time, such as a disk sync, and a time for each
// byte.
//
// Both costs are estimated with the Theil-Sen method: the cost of a byte is the median of the
// slopes between pairs of parts. So a few parts that were delayed by something else hardly matter.
type partSizer struct {
	// latest is a ring of the latest parts, and parts counts all parts.
	latest [measuredParts]measuredPart
	parts  int
	// fixed is the estimated time for a part without bytes, and perByte the time for each byte.
	// Both are in seconds.
	fixed, perByte float64
	// next is the size of the next part in bytes, unless the next part is a probe.
	next int
}

// measuredPart has the size of a part and the time that it took, in seconds.
type measuredPart struct{ bytes, took float64 }

// queueLimit returns how many bytes can be handled within maxQueueTime, in parts of the current
// size.
func (p *partSizer) queueLimit() int {
	if p.parts == 0 {
		return int(initialRate * maxQueueTime.Seconds())
	}
	size := float64(p.next)
	return int(size / (p.fixed + size*p.perByte) * maxQueueTime.Seconds())
}

// size returns the maximum size of the next part, in bytes.
func (p *partSizer) size() int {
	switch {
	case p.parts == 0:
		return maxPartBytes
	case p.parts%probeEvery == 0:
		return p.next / probeDivisor
	}
	return p.next
}

// observe records how long a part took, and computes the size of the next part.
func (p *partSizer) observe(bytes int, took time.Duration) {
	if p.parts == 0 {
		p.perByte, p.next = 1.0/initialRate, maxPartBytes
		if bytes >= minPartBytes {
			p.perByte = took.Seconds() / float64(bytes)
		}
	}
	part := measuredPart{bytes: float64(max(bytes, 1)), took: max(took, time.Millisecond).Seconds()}
	p.latest[p.parts%measuredParts] = part
	p.parts++
	p.estimate(part)

	// If the fixed cost takes most of partTime, the bytes may take as long as the fixed cost. With
	// smaller parts, the throughput would fall, and each part would hardly take less time.
	target := partTime.Seconds()
	forBytes := max(target-p.fixed, min(p.fixed, target))
	p.next = int(min(max(forBytes/p.perByte, minPartBytes), 2*float64(p.next), maxPartBytes))
}

// estimate updates fixed and perByte after the given part. If all of the latest parts have similar
// sizes, perByte keeps its value.
func (p *partSizer) estimate(last measuredPart) {
	latest := p.latest[:min(p.parts, measuredParts)]
	var slopes, intercepts []float64
	for i, a := range latest {
		for _, b := range latest[:i] {
			if larger := max(a.bytes, b.bytes); larger >= minPartBytes/2 && min(a.bytes, b.bytes) < larger*3/4 {
				slopes = append(slopes, (a.took-b.took)/(a.bytes-b.bytes))
			}
		}
	}
	if len(slopes) > 0 {
		p.perByte = median(slopes)
	}
	// The bytes of the last part can't have taken longer than the part itself.
	const minPerByte = 1e-10
	p.perByte = min(max(p.perByte, minPerByte), last.took/last.bytes)
	for _, a := range latest {
		intercepts = append(intercepts, a.took-a.bytes*p.perByte)
	}
	p.fixed = max(0, median(intercepts))
}

// median returns the lower median of the values, which it sorts.
func median(values []float64) float64 {
	slices.Sort(values)
	return values[(len(values)-1)/2]
}
