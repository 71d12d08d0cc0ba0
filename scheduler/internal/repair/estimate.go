package repair

import (
	"maps"
	"math"
	"slices"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// AssumedBytesPerSecond is the copy speed of a datanode until a speed is measured.
	AssumedBytesPerSecond = 50_000_000
	// minMeasuringTime is how long copies must have run for their speed to count.
	minMeasuringTime = 30 * time.Second
)

// Estimator estimates how long repairs take. The zero value has measured nothing.
type Estimator struct {
	// ideal is the last duration at the assumed speed, from observedAt.
	ideal      time.Duration
	observedAt time.Time
	// While copies ran for the time spent, the ideal duration has fallen by gained.
	spent, gained time.Duration
}

// Estimate returns the time that the given number of datanodes needs for tasks, and whether it
// rests on a measured speed. copying tells whether repairs have run since the last call.
func (e *Estimator) Estimate(tasks []Task, nodes int, limits *metasrvpb.SchedulerSettings, copying bool, now time.Time) (d time.Duration, measured bool) {
	ideal := idealDuration(tasks, nodes, limits, AssumedBytesPerSecond)
	switch {
	case len(tasks) == 0:
		*e = Estimator{}
	case copying && !e.observedAt.IsZero():
		e.spent += now.Sub(e.observedAt)
		e.gained += max(0, e.ideal-ideal) // another failure adds work
	}
	e.ideal, e.observedAt = ideal, now
	if e.spent < minMeasuringTime || e.gained == 0 {
		return ideal, false
	}
	const longest = 365 * 24 * time.Hour
	return time.Duration(min(float64(ideal)*float64(e.spent)/float64(e.gained), float64(longest))), true
}

// idealDuration returns the shortest time in which the limits allow tasks to end, if each node
// sends or receives bytesPerSecond in total.
func idealDuration(tasks []Task, nodes int, limits *metasrvpb.SchedulerSettings, bytesPerSecond float64) time.Duration {
	bySource, total := workBySource(tasks)
	busiest := slices.Max(slices.AppendSeq([]uint64{0}, maps.Values(bySource)))
	speed := max(1, float64(nodes)/2) * bytesPerSecond
	if n := limits.GetCopies(); n > 0 {
		speed = min(speed, float64(n)*bytesPerSecond)
	}
	if limit := limits.GetCopyBytesPerSecond(); limit > 0 {
		speed = min(speed, float64(limit))
	}
	seconds := max(float64(total)/speed, float64(busiest)/bytesPerSecond)
	return time.Duration(min(seconds, math.MaxInt32) * float64(time.Second))
}
