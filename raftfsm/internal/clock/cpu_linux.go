package clock

import (
	"time"

	"golang.org/x/sys/unix"
)

// threadClock returns the processor time that the calling thread has used since its start.
func threadClock() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now); err != nil {
		panic("raftfsm: CLOCK_THREAD_CPUTIME_ID: " + err.Error()) // all supported Linux versions have this clock
	}
	return time.Duration(now.Nano())
}
