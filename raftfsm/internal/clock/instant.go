package clock

import "time"

// Instant is a timestamp that also records how long the machine has been suspended since boot. Go's
// monotonic clock alone would miss that time.
type Instant struct {
	time.Time
	// MinSuspended and MaxSuspended are bounds for the total time suspended since boot.
	MinSuspended, MaxSuspended time.Duration
}

// Now returns the current instant.
func Now() Instant {
	m := Instant{Time: time.Now()}
	m.MinSuspended, m.MaxSuspended = suspended()
	return m
}

// Since returns an upper bound for the time from earlier to m. It also checks the wall clock, which
// is the only clock to show some pauses, such as a frozen virtual machine.
func (m Instant) Since(earlier Instant) time.Duration {
	awake := m.Sub(earlier.Time)
	return max(awake+max(0, m.MaxSuspended-earlier.MinSuspended), m.Round(0).Sub(earlier.Round(0)))
}
