package client

import (
	"time"

	"golang.org/x/sys/unix"
)

// threadClock is the CPU clock of a thread of this process. Every thread can read it.
type threadClock int32

// newThreadClock returns the CPU clock of the calling thread. It encodes the thread id as a Linux
// clock id, like pthread_getcpuclockid(3).
func newThreadClock() threadClock {
	const ofThread, cpuTime = 4, 2
	return threadClock(^unix.Gettid()<<3 | ofThread | cpuTime)
}

// now returns the CPU time that the thread has used. It falls back to elapsed time if the kernel
// lacks per-thread CPU clocks.
func (c threadClock) now() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(int32(c), &now); err != nil {
		return leaseClock()
	}
	return time.Duration(now.Nano())
}
