package replicated

import "time"

const (
	// An engine syncs after defaultLogBytes, or this fraction of a small disk.
	defaultLogBytes, logsPerDisk = 128 << 20, 16
	// A log is quiet if it has grown by less than 1/quietDivisor in a quietInterval.
	quietInterval, quietDivisor = 10 * time.Second, 16
	// A quiet log is worth a Sync from minShrinkBytes on, and minQuietBytes for each header.
	minQuietBytes = 64 << 10
)

// engineSchedule says when an Engine syncs while the log has room.
type engineSchedule struct {
	// logBytes is Config.LogBytes.
	logBytes int64
	// markedAt and checkedAt are Usage.Appended at the last mark, and at checkedTime.
	markedAt, checkedAt int64
	checkedTime         time.Time
}

// shortenEngineLog lets the older half of Config.LogBytes go, or all of a log that has become
// quiet. So the values of deleted keys don't stay in the log.
func (s *storage) shortenEngineLog(replicas []*replica, appended int64) {
	e := &s.budget.engine
	if appended-e.markedAt >= e.logBytes/2 {
		e.markedAt = appended
		s.markEngineLog(replicas)
	}
	if time.Since(e.checkedTime) < quietInterval {
		return
	}
	shares, sum := largestFirst(replicas, (*replica).savableLogBytes)
	isQuiet := !e.checkedTime.IsZero() && appended-e.checkedAt < sum/quietDivisor
	if isQuiet && sum >= max(minShrinkBytes, minQuietBytes*int64(len(shares))) {
		s.startSaves(firstShares(shares, sum), (*replica).releaseSaved)
	}
	e.checkedAt = appended
	e.checkedTime = time.Now()
}

// markEngineLog releases the entries before the previous mark, which takes a Sync each second time.
func (s *storage) markEngineLog(replicas []*replica) {
	var unsaved []*replica
	for _, r := range replicas {
		if r.advanceMark() > r.checkpointSeq.Load() {
			unsaved = append(unsaved, r)
		}
		r.releaseLog()
	}
	s.startSaves(unsaved, (*replica).releaseLog)
}
