//go:build !linux

package processor

import "time"

var start = time.Now()

// threadTime falls back to elapsed wall time, because per-thread CPU time is only read on Linux.
func threadTime() time.Duration { return time.Since(start) }
