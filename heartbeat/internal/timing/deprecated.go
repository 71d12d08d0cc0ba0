package timing

import (
	"context"
	"time"
)

// Doubtful is the former name of NearFailureTimeout.
//
// Deprecated: Use NearFailureTimeout.
func (c Config) Doubtful() time.Duration {
	return c.NearFailureTimeout()
}

// Take is another name for Acquire.
//
// Deprecated: Use Acquire.
func (s *Slots) Take(ctx context.Context) error { return s.Acquire(ctx) }

// Give is another name for Release.
//
// Deprecated: Use Release.
func (s *Slots) Give() { s.Release() }
