package clock

import (
	"runtime"
	"time"
)

// MeasureCPU measures the CPU time of the calling goroutine until it calls end. Unlike elapsed
// time, the result doesn't grow when the machine is busy.
func MeasureCPU() (end func() time.Duration) {
	runtime.LockOSThread() // threadClock counts the time of one thread
	began := threadClock()
	return func() time.Duration {
		defer runtime.UnlockOSThread()
		return threadClock() - began
	}
}
