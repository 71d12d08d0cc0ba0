package datanode

import (
	"slices"
	"time"
)

const (
	// targetBatchTime is the target time for processing one batch (a write group or a replication
	// message). It bounds how long other work is blocked.
	targetBatchTime = 500 * time.Millisecond
	// minBatchBytes and maxBatchBytes bound the adaptive batch size.
	minBatchBytes = 64 << 10
	maxBatchBytes = 8 << 20
	// initialBytesPerSecond is the assumed throughput before the first measurement, in bytes per
	// second.
	initialBytesPerSecond = 16 << 20
	// sampleWindow is the number of recent batches used to estimate throughput.
	sampleWindow = 8
	// smallBatchEvery and smallBatchDivisor shrink every fourth batch to a quarter of its size. The
	// estimator needs varying sizes to separate the fixed cost from the per-byte cost.
	smallBatchEvery   = 4
	smallBatchDivisor = 4
)

// batchSizer adapts the size of write groups and replication messages to the measured throughput.
// It models a batch's duration as a fixed cost, such as an fsync, plus a per-byte cost.
//
// It fits the model with the Theil-Sen estimator (the median of pairwise slopes), which is robust
// against outliers.
type batchSizer struct {
	// samples is a ring buffer of recent measurements. sampleCount is the total number taken.
	samples     [sampleWindow]batchSample
	sampleCount int
	// fixedCost and perByteCost are the estimated time per batch and per byte, in seconds.
	fixedCost, perByteCost float64
	// batchBytes is the current batch size in bytes. Every smallBatchEvery-th batch is smaller.
	batchBytes int
}

// batchSample is the measured size and duration of one batch.
type batchSample struct{ bytes, seconds float64 }

// queueLimit returns how many bytes can be processed within maxQueueTime at the estimated
// throughput.
func (p *batchSizer) queueLimit() int {
	if p.sampleCount == 0 {
		return int(initialBytesPerSecond * maxQueueTime.Seconds())
	}
	size := float64(p.batchBytes)
	return int(size / (p.fixedCost + size*p.perByteCost) * maxQueueTime.Seconds())
}

// size returns the maximum size of the next batch, in bytes.
func (p *batchSizer) size() int {
	switch {
	case p.sampleCount == 0:
		return maxBatchBytes
	case p.sampleCount%smallBatchEvery == 0:
		return p.batchBytes / smallBatchDivisor
	}
	return p.batchBytes
}

// observe records the size and duration of a batch, and recomputes the batch size.
func (p *batchSizer) observe(bytes int, took time.Duration) {
	if p.sampleCount == 0 {
		p.perByteCost, p.batchBytes = 1.0/initialBytesPerSecond, maxBatchBytes
		if bytes >= minBatchBytes {
			p.perByteCost = took.Seconds() / float64(bytes)
		}
	}
	part := batchSample{bytes: float64(max(bytes, 1)), seconds: max(took, time.Millisecond).Seconds()}
	p.samples[p.sampleCount%sampleWindow] = part
	p.sampleCount++
	p.estimateCosts(part)

	// Compute the time budget for the payload: targetBatchTime minus the fixed cost. If the fixed
	// cost dominates, small batches would lower throughput and barely improve latency. So the
	// budget is at least the fixed cost, capped at targetBatchTime.
	target := targetBatchTime.Seconds()
	forBytes := max(target-p.fixedCost, min(p.fixedCost, target))
	p.batchBytes = int(min(max(forBytes/p.perByteCost, minBatchBytes), 2*float64(p.batchBytes), maxBatchBytes))
}

// estimateCosts refits the fixed and per-byte costs to the recent samples. last is the newest
// sample. If all samples have similar sizes, the previous per-byte cost is reused.
func (p *batchSizer) estimateCosts(last batchSample) {
	latest := p.samples[:min(p.sampleCount, sampleWindow)]
	var slopes, intercepts []float64
	for i, a := range latest {
		for _, b := range latest[:i] {
			if larger := max(a.bytes, b.bytes); larger >= minBatchBytes/2 && min(a.bytes, b.bytes) < larger*3/4 {
				slopes = append(slopes, (a.seconds-b.seconds)/(a.bytes-b.bytes))
			}
		}
	}
	if len(slopes) > 0 {
		p.perByteCost = median(slopes)
	}
	// Cap the per-byte cost, so that it doesn't predict more time than the last batch actually
	// took.
	const minPerByte = 1e-10
	p.perByteCost = min(max(p.perByteCost, minPerByte), last.seconds/last.bytes)
	for _, a := range latest {
		intercepts = append(intercepts, a.seconds-a.bytes*p.perByteCost)
	}
	p.fixedCost = max(0, median(intercepts))
}

// median sorts values in place and returns the lower median.
func median(values []float64) float64 {
	slices.Sort(values)
	return values[(len(values)-1)/2]
}
