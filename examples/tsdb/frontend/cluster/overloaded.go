package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
)

// OverloadedError means that a write was refused and nothing was stored. It wraps
// metasrv.ErrOverloaded.
type OverloadedError struct {
	// RetryAfter is the suggested delay before retrying the write.
	RetryAfter time.Duration
}

// Error implements error.
func (e *OverloadedError) Error() string {
	return fmt.Sprintf("the database gets more writes than it can store: write less, or try again in %s", e.RetryAfter.Round(time.Second))
}

// Unwrap returns metasrv.ErrOverloaded.
func (e *OverloadedError) Unwrap() error { return metasrv.ErrOverloaded }

// overloadLogInterval is the minimum time between two log messages about refused writes.
const overloadLogInterval = 10 * time.Second

// overloadLog logs refused writes, with a rate limit.
type overloadLog struct {
	logger *slog.Logger

	mu   sync.Mutex
	last time.Time
}

func (l *overloadLog) warn(text string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.logger != nil && now.Sub(l.last) > overloadLogInterval {
		l.last = now
		l.logger.Warn(text, args...)
	}
}

// Busy reports whether the queue of any region would reject a write of the given size. If it
// returns false, the caller can skip the more expensive Overloaded check.
func (c *Cluster) Busy(bytes int) bool { return c.admission.isAnyQueueFull(bytes) }

// Overloaded returns OverloadedError if a full region queue would reject a write. bytes is the
// write's total size, and sample is a subset of its rows, used to find the affected regions.
func (c *Cluster) Overloaded(ctx context.Context, bytes int, sample ...Insert) error {
	ws, err := c.newTableWrites(sample)
	if err != nil {
		return nil // the write itself reports the error
	}
	rows := 0
	for _, w := range ws {
		rows += w.rows.Len()
	}
	groups, err := splitAll(ctx, ws)
	if err != nil {
		return nil // the write itself reports the error
	}
	demands := make([]regionWriteSize, len(groups))
	for i, g := range groups {
		demands[i] = regionWriteSize{g.Region.ID, bytes * len(g.Rows) / rows}
	}
	return c.admission.checkCapacity(demands)
}
