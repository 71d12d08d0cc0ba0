package client

import (
	"time"

	"golang.org/x/sys/unix"
)

// threadClock is the CPU clock of a thread of this process. Every thread can read it.
type threadClock int32

// newThreadClock returns the clock of the calling thread. The number is what clock_getcpuclockid(3)
// makes of a thread.
func newThreadClock() threadClock {
	const ofThread, cpuTime = 4, 2
	return threadClock(^unix.Gettid()<<3 | ofThread | cpuTime)
}

// now returns the CPU time that the thread has used. On a kernel without such clocks, it returns
// the elapsed time.
func (c threadClock) now() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(int32(c), &now); err != nil {
		return leaseClock()
	}
	return time.Duration(now.Nano())
}
