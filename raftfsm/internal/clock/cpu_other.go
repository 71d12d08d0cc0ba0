//go:build !linux

package clock

import "time"

var processStart = time.Now()

// threadClock returns the time since the process started, because per-thread CPU time is
// unavailable on this platform. Overestimating CPU time is safe: it only triggers checkpoints
// earlier.
func threadClock() time.Duration { return time.Since(processStart) }
