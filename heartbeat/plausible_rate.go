package heartbeat

import (
	"math"
	"math/bits"
	"time"
)

const (
	// maxCount and maxRate are more capacity units than any node serves in a report and in a
	// second. A counter of 32 bits that has wrapped is above maxCount.
	maxCount, maxRate = 1 << 30, 1e8
	// A rate is a jump if it exceeds jumpFactor times the node's recent peak, and freeCapacities
	// times the node's capacity. Without a capacity, the second limit is freeRate.
	jumpFactor, freeCapacities, freeRate = 5, 2, 1000
	// peakHalfLife is how fast the recent peak decays.
	peakHalfLife = time.Hour
	// confirmations is the number of jumps after which a higher rate is accepted.
	confirmations = 3
	// burstGap is the longest time between bursts that confirm each other.
	burstGap = 15 * time.Minute
	// A burst is at most burstCapacities times the capacity. If there is no capacity, it is at most
	// burstJumps times the smallest jump.
	burstCapacities, burstJumps = 10, 100
	// maxCapacities is the highest accepted rate, as a multiple of the node's declared capacity.
	maxCapacities = 100
)

// rateFilter decides which rates of one kind of capacity unit are accepted from a node. A wrong
// counter and the beginning of a real load look alike. So a jump is accepted when it lasts, or when
// it recurs as a burst.
type rateFilter struct {
	// peak is the highest accepted rate, decayed until the time at. latest is the last accepted
	// rate.
	peak, latest float64
	at           time.Time
	// accepted counts the accepted rates, up to 2.
	accepted uint8
	// recent has a bit for each of the last eight reports, which is set for an unconfirmed jump.
	recent uint8
	// jumps has the latest unconfirmed jumps, the newest first.
	jumps [confirmations]jump
}

type jump struct {
	rate float64
	at   time.Time
}

// admit reports whether a count of units in a period is accepted. capacity is in units per second,
// or 0 if it is unknown.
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
	// The first report has nothing to be compared with. It is not added to the served units.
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

// confirms records a jump, and reports whether earlier jumps confirm it. burst is the highest rate
// that is accepted for a short burst.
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
