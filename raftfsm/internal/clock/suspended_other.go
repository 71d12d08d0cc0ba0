//go:build !linux

package clock

import "time"

// suspended returns zeros, because this platform doesn't report how long the machine was suspended.
func suspended() (lower, upper time.Duration) { return 0, 0 }
