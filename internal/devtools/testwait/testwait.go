// Package testwait lets tests wait for a condition, in real or in simulated time.
package testwait

import (
	"testing"
	"time"
)

// Poller checks a condition repeatedly.
type Poller struct {
	Timeout time.Duration
	// Interval is the pause between two checks.
	Interval time.Duration
	// MaxInterval, if set, lets the pause grow with the duration of the last check, up to this
	// limit. This leaves CPU time for the programs under test when checks are expensive.
	MaxInterval time.Duration
}

// Until waits until condition returns true. After the timeout, it fails the test with the
// description of the condition.
func (p Poller) Until(t testing.TB, description string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(p.Timeout)
	for began := time.Now(); !condition(); began = time.Now() {
		if began.After(deadline) {
			t.Fatalf("not within %s: %s", p.Timeout, description)
		}
		time.Sleep(max(p.Interval, min(p.Interval+5*time.Since(began), p.MaxInterval)))
	}
}
