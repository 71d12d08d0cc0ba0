package logstore

import "time"

// Retention configures how many log entries are kept after they have been checkpointed.
type Retention struct {
	// Trailing is the number of entries that log compaction keeps for lagging members. A member
	// that lags further needs a snapshot. Trailing must exceed the number of entries written during
	// a snapshot transfer.
	Trailing uint64
	// Bytes caps the total size of the trailing entries, and takes precedence over Trailing. 0
	// means no limit.
	Bytes uint64
	// Threshold is the number of new entries that triggers a log compaction.
	Threshold uint64
	// Interval is the time between two checks of Threshold.
	Interval time.Duration
}

// DefaultRetention returns the retention for states of up to a gigabyte.
func DefaultRetention() Retention { return RetainEntries(100_000) }

// MinEntries is the lowest sensible argument for RetainEntries, because a healthy follower may lag
// by this many entries.
const MinEntries = minTrailingEntries

// RetainEntries returns a Retention that keeps n entries. Its Interval shrinks with n, so that the
// log doesn't grow far beyond n between compactions.
func RetainEntries(n uint64) Retention {
	interval := max(time.Duration(min(n, 100_000))*30*time.Second/100_000, time.Second)
	return Retention{Trailing: n, Bytes: 1 << 30, Threshold: n / 2, Interval: interval}
}

// ForSize returns r.Trailing and r.Threshold for an average entry size of entryBytes. It lowers
// both as needed to keep the retained entries within r.Bytes.
func (r Retention) ForSize(entryBytes uint64) (trailing, threshold uint64) {
	maxEntries := max(r.Bytes/max(entryBytes, 1), minTrailingEntries)
	return min(r.Trailing, maxEntries), min(r.Threshold, max(maxEntries/2, minTrailingEntries/2))
}

const (
	// minTrailingEntries is the minimum number of entries kept regardless of their size, because
	// a healthy follower may still need them.
	minTrailingEntries = 256
)
