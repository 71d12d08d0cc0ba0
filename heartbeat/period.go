package heartbeat

import (
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxPeriod is the longest report interval that is accepted. A longer one comes from a clock that
// was set, or from a start time that is missing.
const maxPeriod = 24 * time.Hour

// Anomalies counts irregular heartbeats. The counters only rise.
type Anomalies struct {
	// SequenceGaps counts lost heartbeats: sequence numbers that never arrived on a stream.
	SequenceGaps uint64
	// SequenceRepeats counts heartbeats with a sequence number that had already arrived. Such a
	// heartbeat only shows that the node is live.
	SequenceRepeats uint64
	// PeriodGaps counts report intervals that began after the end of the previous one.
	PeriodGaps uint64
	// PeriodOverlaps counts report intervals that began before the end of the previous one.
	PeriodOverlaps uint64
	// BadPeriods counts report intervals that can't be true: empty, inverted, or much longer than
	// the time since the last report. The time between the arrivals is used instead.
	BadPeriods uint64
}

func (a *Anomalies) add(b Anomalies) {
	a.SequenceGaps += b.SequenceGaps
	a.SequenceRepeats += b.SequenceRepeats
	a.PeriodGaps += b.PeriodGaps
	a.PeriodOverlaps += b.PeriodOverlaps
	a.BadPeriods += b.BadPeriods
}

// period returns the length of the time that a heartbeat's counters cover, and its end. The length
// is 0 if it is unknown. lastEnd is the end of the previous interval, by the node's clock in ms, or
// 0. elapsed is the time since the previous report arrived, by the metasrv leader's clock, or 0.
//
// The length is taken from the node's interval, even if intervals overlap. A node that doesn't know
// whether its counters arrived sends them again, with a longer interval. So the rate stays right.
//
// The node's clock may be set at any time. So an interval that is much longer than elapsed is not
// accepted. Very short intervals count as a quarter of the heartbeat interval. Otherwise a single
// write within 1 ms would look like 1,000 writes a second.
func (c Config) period(iv *metasrvpb.TimeInterval, lastEnd uint64, elapsed time.Duration, a *Anomalies) (length time.Duration, end uint64) {
	start, end := iv.GetStartTimestampMillis(), iv.GetEndTimestampMillis()
	length = elapsed
	switch {
	case start == 0 && end == 0:
		// The node doesn't report its interval.
	case end <= start || end-start > uint64(maxPeriod.Milliseconds()):
		a.BadPeriods++
		end = 0
	default:
		reported := time.Duration(end-start) * time.Millisecond
		if elapsed > 0 && reported > elapsed+c.SuspectAfter {
			a.BadPeriods++
			break
		}
		length = reported
		slack := uint64(c.Interval.Milliseconds()) / 10
		switch {
		case lastEnd == 0:
		case start > lastEnd+slack:
			a.PeriodGaps++
		case start+slack < lastEnd:
			a.PeriodOverlaps++
		}
	}
	if length <= 0 {
		return 0, end
	}
	return max(length, c.Interval/4), end
}

// perSecond returns the rate of a count over a time, or 0 if the time is unknown.
func perSecond(count uint64, length time.Duration) float64 {
	if length <= 0 {
		return 0
	}
	return float64(count) / length.Seconds()
}
