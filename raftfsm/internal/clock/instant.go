package clock

import "time"

// Instant is a point in time. Go's monotonic clock stands still while the machine is suspended. So
// an Instant also has the total time for which the machine was suspended since it started.
type Instant struct {
	time.Time
	// The total time of suspension is between these two values.
	MinSuspended, MaxSuspended time.Duration
}

// Now returns the current instant.
func Now() Instant {
	m := Instant{Time: time.Now()}
	m.MinSuspended, m.MaxSuspended = suspended()
	return m
}

// Since returns an upper bound for the time since an earlier instant. It also considers the
// wall clock, because some pauses show in no other clock. An example is a virtual machine that was
// stopped from outside.
func (m Instant) Since(earlier Instant) time.Duration {
	awake := m.Sub(earlier.Time)
	return max(awake+max(0, m.MaxSuspended-earlier.MinSuspended), m.Round(0).Sub(earlier.Round(0)))
}
