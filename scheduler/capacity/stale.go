package capacity

import (
	"time"

	"github.com/metasrv/metasrv/scheduler/history"
)

// refreshTime returns how long loads must be recorded until they dominate the current load of a
// history.
func refreshTime(window time.Duration) time.Duration {
	return min(max(3*window, time.Minute), 30*time.Minute).Truncate(time.Minute)
}

// isStale reports whether the histories of the datanodes describe an earlier time, as they do after
// all members were stopped for long. That holds if no history has been recorded for half of the
// last 2 × refresh. Histories that began within that time don't count.
func isStale(reports []history.Report, now time.Time, refresh time.Duration) (stale bool) {
	from := now.Add(-2*refresh - time.Minute).Unix() // the current minute is not recorded yet
	for _, r := range reports {
		if !r.Known || r.Since == 0 || r.Since > from {
			continue
		}
		recorded := time.Duration(0)
		for _, m := range r.Minutes {
			if m.Start >= from && m.Start <= now.Unix() {
				recorded += time.Minute
			}
		}
		if recorded >= refresh {
			return false
		}
		stale = true
	}
	return stale
}
