//go:build !linux

package clock

import "time"

var processStart = time.Now()

// threadClock returns the time since the start of the process, because this system doesn't tell the
// time of a thread. That is more than the thread has used, so checkpoints are due earlier on a busy
// machine.
func threadClock() time.Duration { return time.Since(processStart) }
