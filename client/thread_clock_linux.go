package client

import (
	"time"

	"golang.org/x/sys/unix"
)

// threadCPUClock is the CPU clock of a thread of this process. Every thread can read it.
type threadCPUClock int32

// newThreadCPUClock returns the CPU clock of the calling thread. It encodes the thread id as a
// Linux clock id, like pthread_getcpuclockid(3).
func newThreadCPUClock() threadCPUClock {
	const ofThread, cpuTime = 4, 2
	return threadCPUClock(^unix.Gettid()<<3 | ofThread | cpuTime)
}

// now returns the CPU time that the thread has used. It falls back to elapsed time if the kernel
// lacks per-thread CPU clocks.
func (c threadCPUClock) now() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(int32(c), &now); err != nil {
		return leaseClock()
	}
	return time.Duration(now.Nano())
}
