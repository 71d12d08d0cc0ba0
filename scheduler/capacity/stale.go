package capacity

import (
	"time"

	"github.com/metasrv/metasrv/scheduler/history"
)

// historyWarmUpTime returns how long load must be recorded after a gap until the new samples
// outweigh the old ones.
func historyWarmUpTime(window time.Duration) time.Duration {
	return min(max(3*window, time.Minute), 30*time.Minute).Truncate(time.Minute)
}

// isLoadHistoryStale reports whether the load histories are outdated, as after a long outage of all
// members. It examines the most recent period of length 2*refresh, ignoring histories that began
// within it. The rest are outdated if none has samples for half of that period.
func isLoadHistoryStale(reports []history.Report, now time.Time, refresh time.Duration) (stale bool) {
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
