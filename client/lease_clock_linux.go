package client

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// leaseClock returns the time since the machine started, including the time in which it was
// suspended.
func leaseClock() time.Duration {
	var now unix.Timespec
	// The call never blocks, so it can skip Go's scheduler. Each write makes several.
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&now)), 0); err != 0 {
		panic("client: CLOCK_BOOTTIME: " + err.Error()) // available on all supported kernels
	}
	return time.Duration(now.Nano())
}
