package datanode

import (
	"slices"
	"time"
)

const (
	// partTime is the target time for processing one batch (a write group or a replication
	// message). It bounds how long other work is blocked.
	partTime = 500 * time.Millisecond
	// minPartBytes and maxPartBytes bound the adaptive batch size.
	minPartBytes = 64 << 10
	maxPartBytes = 8 << 20
	// initialRate is the assumed throughput before the first measurement, in bytes per second.
	initialRate = 16 << 20
	// measuredParts is the number of recent batches used to estimate throughput.
	measuredParts = 8
	// probeEvery and probeDivisor shrink every fourth batch to a quarter of its size. The estimator
	// needs varying sizes to separate the fixed cost from the per-byte cost.
	probeEvery   = 4
	probeDivisor = 4
)

// partSizer adapts the size of write groups and replication messages to the measured throughput. It
// models a batch's duration as a fixed cost, such as an fsync, plus a per-byte cost.
//
// It fits the model with the Theil-Sen estimator (the median of pairwise slopes), which is robust
// against outliers.
type partSizer struct {
	// samples is a ring buffer of recent measurements. sampleCount is the total number taken.
	latest [measuredParts]measuredPart
	parts  int
	// fixedCost and perByteCost are the estimated time per batch and per byte, in seconds.
	fixed, perByte float64
	// next is the current batch size in bytes. Every probeEvery-th batch is smaller.
	next int
}

// measuredPart is the measured size and duration of one batch.
type measuredPart struct{ bytes, took float64 }

// queueLimit returns how many bytes can be processed within maxQueueTime at the estimated
// throughput.
func (p *partSizer) queueLimit() int {
	if p.parts == 0 {
		return int(initialRate * maxQueueTime.Seconds())
	}
	size := float64(p.next)
	return int(size / (p.fixed + size*p.perByte) * maxQueueTime.Seconds())
}

// size returns the maximum size of the next batch, in bytes.
func (p *partSizer) size() int {
	switch {
	case p.parts == 0:
		return maxPartBytes
	case p.parts%probeEvery == 0:
		return p.next / probeDivisor
	}
	return p.next
}

// observe records the size and duration of a batch, and recomputes the batch size.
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

	// If the fixed cost uses up most of partTime, allow the payload as much time again, up to
	// partTime. Smaller batches would lower throughput and barely improve latency.
	target := partTime.Seconds()
	forBytes := max(target-p.fixed, min(p.fixed, target))
	p.next = int(min(max(forBytes/p.perByte, minPartBytes), 2*float64(p.next), maxPartBytes))
}

// estimate refits the fixed and per-byte costs to the recent samples, of which last is the newest.
// If all samples have similar sizes, it reuses the previous per-byte cost.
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
	// Cap the per-byte cost, so that it doesn't predict more time than the last batch actually
	// took.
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
