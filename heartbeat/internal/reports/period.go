package reports

import (
	"time"

	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxReportPeriod is the longest accepted report interval. Longer intervals indicate a clock jump
// or a missing start time.
const maxReportPeriod = 24 * time.Hour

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
	// BadPeriods counts invalid report intervals: empty, negative, or much longer than the time
	// since the last report. The time between arrivals is used in their place.
	BadPeriods uint64
}

// AddAnomalies adds the counts of b to a.
func AddAnomalies(a *Anomalies, b Anomalies) {
	a.SequenceGaps += b.SequenceGaps
	a.SequenceRepeats += b.SequenceRepeats
	a.PeriodGaps += b.PeriodGaps
	a.PeriodOverlaps += b.PeriodOverlaps
	a.BadPeriods += b.BadPeriods
}

// reportPeriod returns the length and end of the interval that a heartbeat's counters cover. The
// length is 0 if unknown. lastEnd is the end of the previous interval in ms on the node's clock, or
// 0. elapsed is the local time since the previous report arrived, or 0.
//
// The reported interval is used even if it overlaps the previous one. A node resends unacknowledged
// counters with a longer interval, so the rate stays correct.
//
// An interval much longer than elapsed is rejected, because the node's clock may have jumped. Very
// short intervals are rounded up to a quarter of the heartbeat interval. Otherwise one write within
// 1 ms would look like 1,000 writes a second.
func reportPeriod(c timing.Config, iv *metasrvpb.TimeInterval, lastEnd uint64, elapsed time.Duration, a *Anomalies) (length time.Duration, end uint64) {
	start, end := iv.GetStartTimestampMillis(), iv.GetEndTimestampMillis()
	length = elapsed
	switch {
	case start == 0 && end == 0:
		// The node reported no interval, so use elapsed.
	case end <= start || end-start > uint64(maxReportPeriod.Milliseconds()):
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

// perSecond returns count divided by length in seconds, or 0 if length is not positive.
func perSecond(count uint64, length time.Duration) float64 {
	if length <= 0 {
		return 0
	}
	return float64(count) / length.Seconds()
}
