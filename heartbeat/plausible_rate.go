package heartbeat

import (
	"math"
	"math/bits"
	"time"
)

const (
	// maxCount and maxRate are sanity limits for the capacity units per report and per second.
	// maxCount also catches wraparound of a 32-bit counter.
	maxCount, maxRate = 1 << 30, 1e8
	// A rate counts as a spike if it exceeds both jumpFactor times the recent peak and
	// freeCapacities times the node's capacity. If the capacity is unknown, freeRate replaces the
	// second threshold.
	jumpFactor, freeCapacities, freeRate = 5, 2, 1000
	// peakHalfLife is the half-life of the exponential decay of rateFilter.peak.
	peakHalfLife = time.Hour
	// confirmations is the number of consistent spikes after which a higher rate is accepted as
	// real.
	confirmations = 3
	// burstGap is the maximum time between two spikes that count as a recurring burst.
	burstGap = 15 * time.Minute
	// A recurring burst is accepted up to burstCapacities times the node's capacity. If the
	// capacity is unknown, the limit is burstJumps times the spike threshold.
	burstCapacities, burstJumps = 10, 100
	// maxCapacities is the highest accepted rate, as a multiple of the node's declared capacity.
	maxCapacities = 100
)

// rateFilter rejects outliers in one of a node's capacity unit rates. A faulty counter looks like
// the start of real load, so a spike is accepted only if it persists or recurs.
type rateFilter struct {
	// peak is the highest accepted rate, with exponential decay. latest is the last accepted rate.
	peak, latest float64
	at           time.Time
	// accepted is the number of accepted reports. It saturates at 2.
	accepted uint8
	// recent is a bitmap of the last eight reports. A set bit marks an unconfirmed spike.
	recent uint8
	// jumps holds the latest unconfirmed spikes, newest first.
	jumps [confirmations]jump
}

type jump struct {
	rate float64
	at   time.Time
}

// admit reports whether count units within period are plausible, and updates the filter. capacity
// is in units per second, or 0 if unknown.
func (f *rateFilter) admit(count uint64, period time.Duration, capacity float64, now time.Time) bool {
	rate := perSecond(count, period)
	f.recent <<= 1
	if count >= maxCount || rate > maxRate || capacity > 0 && rate > maxCapacities*capacity {
		return false
	}
	if f.peak > 0 {
		f.peak *= math.Exp2(-max(0, now.Sub(f.at).Seconds()) / peakHalfLife.Seconds())
	}
	f.at = now
	limit := max(jumpFactor*f.peak, freeRate)
	burst := burstJumps * limit
	if capacity > 0 {
		limit, burst = max(jumpFactor*f.peak, freeCapacities*capacity), burstCapacities*capacity
	}
	// Skip the spike check for the first report, because there is no baseline yet. That report
	// doesn't count towards the served units.
	first := f.accepted == 0 && (capacity == 0 || rate <= burst)
	if rate > limit && !first && !f.confirms(jump{rate, now}, burst) {
		return false
	}
	if f.accepted == 1 {
		f.peak = 0 // the first rate was unchecked, so it must not remain the peak
	}
	f.peak, f.latest, f.accepted = max(f.peak, rate), rate, min(f.accepted+1, 2)
	return true
}

// confirms records the spike j, and reports whether enough similar spikes preceded it to accept it.
// burst is the highest rate accepted for spikes that recur but don't persist.
func (f *rateFilter) confirms(j jump, burst float64) bool {
	f.recent |= 1
	copy(f.jumps[1:], f.jumps[:])
	f.jumps[0] = j
	for i, earlier := range f.jumps[1:] {
		if j.rate > jumpFactor*earlier.rate || f.jumps[i].at.Sub(earlier.at) > burstGap {
			return false
		}
	}
	if bits.OnesCount8(f.recent) < confirmations && j.rate > burst {
		return false
	}
	f.recent, f.jumps = 0, [confirmations]jump{}
	return true
}
