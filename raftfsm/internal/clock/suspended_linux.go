package clock

import (
	"time"

	"golang.org/x/sys/unix"
)

// suspended returns a lower and an upper bound for the time that the machine has been suspended
// since it started. CLOCK_BOOTTIME includes that time, and CLOCK_MONOTONIC doesn't.
func suspended() (lower, upper time.Duration) {
	before, all, after := readClock(unix.CLOCK_MONOTONIC), readClock(unix.CLOCK_BOOTTIME), readClock(unix.CLOCK_MONOTONIC)
	return all - after, all - before
}

func readClock(id int32) time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(id, &now); err != nil {
		panic("raftfsm: clock_gettime: " + err.Error()) // every Linux that Go runs on has these clocks
	}
	return time.Duration(now.Nano())
}
