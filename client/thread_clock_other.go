//go:build !linux

package client

import "time"

// threadClock approximates a thread's CPU time by elapsed time. This platform can't read another
// thread's CPU clock.
type threadClock struct{}

func newThreadClock() threadClock { return threadClock{} }

func (threadClock) now() time.Duration { return leaseClock() }
