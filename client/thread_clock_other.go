//go:build !linux

package client

import "time"

// threadCPUClock approximates a thread's CPU time by elapsed time. This platform can't read another
// thread's CPU clock.
type threadCPUClock struct{}

func newThreadCPUClock() threadCPUClock { return threadCPUClock{} }

func (threadCPUClock) now() time.Duration { return leaseClock() }
