package logstore

import "time"

// Retention says which entries stay in the log although the checkpoint has them.
type Retention struct {
	// Trailing is the number of these entries. A member that lags by fewer entries receives them
	// from the log. A member that lags by more receives a snapshot, and Trailing must exceed the
	// number of entries that are written during its transfer.
	Trailing uint64
	// Bytes limits the size of these entries, 0 for no limit. If entries are large, fewer than
	// Trailing stay.
	Bytes uint64
	// Threshold is the number of new entries after which older ones are dropped.
	Threshold uint64
	// Interval is the time between two checks of Threshold.
	Interval time.Duration
}

// DefaultRetention returns the retention for states of up to a gigabyte.
func DefaultRetention() Retention { return RetainEntries(100_000) }

// MinEntries is the lowest sensible argument for RetainEntries. So many entries may be on their way
// to other members.
const MinEntries = minTrailing

// RetainEntries returns a retention that keeps n entries. For a smaller n the checks are more
// frequent, because entries that are written between two checks stay too.
func RetainEntries(n uint64) Retention {
	interval := max(time.Duration(min(n, 100_000))*30*time.Second/100_000, time.Second)
	return Retention{Trailing: n, Bytes: 1 << 30, Threshold: n / 2, Interval: interval}
}

// ForSize returns Trailing and Threshold for entries of a size. The numbers are lower than
// configured if the entries would exceed Bytes.
func (r Retention) ForSize(entryBytes uint64) (trailing, threshold uint64) {
	maxBytes := max(r.Bytes/max(entryBytes, 1), minTrailing)
	return min(r.Trailing, maxBytes), min(r.Threshold, max(maxBytes/2, minTrailing/2))
}

const (
	// minTrailing is the number of entries that stay whatever their size, because they may be on
	// their way to followers.
	minTrailing = 256
)
