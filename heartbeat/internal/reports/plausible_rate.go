package reports

import (
	"math"
	"math/bits"
	"time"
)

const (
	// maxUnitsPerReport is a sanity limit for the capacity units in a report. It also catches
	// wraparound of a 32-bit counter.
	maxUnitsPerReport = 1 << 30
	// MaxUnitsPerSecond is the same for their rate.
	MaxUnitsPerSecond = 1e8
	// A rate counts as a spike if it exceeds both spikePeakFactor times the recent peak and
	// spikeCapacityFactor times the node's capacity. If the capacity is unknown, minSpikeRate
	// replaces the second threshold.
	spikePeakFactor, spikeCapacityFactor, minSpikeRate = 5, 2, 1000
	// peakHalfLife is the half-life of the exponential decay of rateFilter.peak.
	peakHalfLife = time.Hour
	// minConfirmingReports is the number of consistent spikes after which a higher rate is accepted
	// as real.
	minConfirmingReports = 3
	// maxBurstGap is the maximum time between two spikes that count as a recurring burst.
	maxBurstGap = 15 * time.Minute
	// A recurring burst is accepted up to burstCapacityFactor times the node's capacity. If the
	// capacity is unknown, the limit is burstThresholdFactor times the spike threshold.
	burstCapacityFactor, burstThresholdFactor = 10, 100
	// maxCapacityFactor is the highest accepted rate, as a multiple of the node's declared
	// capacity.
	maxCapacityFactor = 100
)

// rateFilter rejects outliers in one of a node's capacity unit rates. A faulty counter looks like
// the start of real load, so a spike is accepted only if it persists or recurs.
type rateFilter struct {
	// peak is the highest accepted rate, with exponential decay. latest is the last accepted rate.
	peak, latest float64
	decayedAt    time.Time
	// accepted is the number of accepted reports. It saturates at 2.
	accepted uint8
	// spikeBits is a bitmap of the last eight reports. A set bit marks an unconfirmed spike.
	spikeBits uint8
	// spikes holds the latest unconfirmed spikes, newest first.
	spikes [minConfirmingReports]spike
}

type spike struct {
	rate float64
	at   time.Time
}

// admit reports whether count units within period are plausible, and updates the filter. capacity
// is in units per second, or 0 if unknown.
func (f *rateFilter) admit(count uint64, period time.Duration, capacity float64, now time.Time) bool {
	rate := perSecond(count, period)
	f.spikeBits <<= 1
	if count >= maxUnitsPerReport || rate > MaxUnitsPerSecond || capacity > 0 && rate > maxCapacityFactor*capacity {
		return false
	}
	if f.peak > 0 {
		f.peak *= math.Exp2(-max(0, now.Sub(f.decayedAt).Seconds()) / peakHalfLife.Seconds())
	}
	f.decayedAt = now
	limit := max(spikePeakFactor*f.peak, minSpikeRate)
	burst := burstThresholdFactor * limit
	if capacity > 0 {
		limit, burst = max(spikePeakFactor*f.peak, spikeCapacityFactor*capacity), burstCapacityFactor*capacity
	}
	// Skip the spike check for the first report, because there is no baseline yet. The load totals
	// exclude that report, so an outlier can't distort them.
	first := f.accepted == 0 && (capacity == 0 || rate <= burst)
	if rate > limit && !first && !f.confirmSpike(spike{rate, now}, burst) {
		return false
	}
	if f.accepted == 1 {
		f.peak = 0 // the first rate was unchecked, so it must not remain the peak
	}
	f.peak, f.latest, f.accepted = max(f.peak, rate), rate, min(f.accepted+1, 2)
	return true
}

// confirmSpike records the spike j, and reports whether it is real load because similar spikes
// preceded it. Above the rate burst, those spikes must also be within the last eight reports.
func (f *rateFilter) confirmSpike(j spike, burst float64) bool {
	f.spikeBits |= 1
	copy(f.spikes[1:], f.spikes[:])
	f.spikes[0] = j
	for i, earlier := range f.spikes[1:] {
		if j.rate > spikePeakFactor*earlier.rate || f.spikes[i].at.Sub(earlier.at) > maxBurstGap {
			return false
		}
	}
	if bits.OnesCount8(f.spikeBits) < minConfirmingReports && j.rate > burst {
		return false
	}
	f.spikeBits, f.spikes = 0, [minConfirmingReports]spike{}
	return true
}
