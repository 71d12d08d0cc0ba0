package client

import (
	"time"

	"golang.org/x/sys/unix"
)

// leaseClock returns the time since the machine started, including the time in which it was
// suspended.
func leaseClock() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		panic("client: CLOCK_BOOTTIME: " + err.Error()) // available on all supported kernels
	}
	return time.Duration(now.Nano())
}
