package raftfsm

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/raftfsm/internal/clock"
)

// The age of a state includes the time for which the machine was suspended, whatever the wall clock
// was set to since.
func TestAgeCountsSuspendedTime(t *testing.T) {
	began := clock.Instant{Time: time.Now(), MinSuspended: time.Minute, MaxSuspended: time.Minute + time.Microsecond}
	var f freshnessTracker
	if _, known := f.age(began); known {
		t.Error("an age is known before the first exchange")
	}
	f.record(&began)
	for suspended, want := range map[time.Duration]time.Duration{
		0: time.Second, time.Hour: time.Hour + time.Second,
	} {
		now := clock.Instant{Time: began.Add(time.Second), MinSuspended: began.MinSuspended + suspended, MaxSuspended: began.MaxSuspended + suspended}
		if age, _ := f.age(now); age < want || age > want+time.Millisecond {
			t.Errorf("1 s and a suspension of %s later the age is %s", suspended, age)
		}
	}
}
