package clock

import (
	"runtime"
	"time"
)

// MeasureCPU measures the processor time that the caller uses until it calls end. Elapsed time
// would be several times longer on a busy machine, because it includes the time that other work
// takes.
func MeasureCPU() (end func() time.Duration) {
	runtime.LockOSThread() // threadClock counts the time of one thread
	began := threadClock()
	return func() time.Duration {
		defer runtime.UnlockOSThread()
		return threadClock() - began
	}
}
