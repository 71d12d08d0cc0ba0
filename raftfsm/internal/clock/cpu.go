package clock

import (
	"runtime"
	"time"
)

// MeasureCPU starts measuring the CPU time of the calling goroutine. The returned function stops
// the measurement and returns the result. Unlike elapsed time, CPU time doesn't grow when the
// machine is busy.
func MeasureCPU() (end func() time.Duration) {
	runtime.LockOSThread() // threadClock counts the time of one thread
	began := threadClock()
	return func() time.Duration {
		defer runtime.UnlockOSThread()
		return threadClock() - began
	}
}
