package fsm

import "time"

// flushBacklog holds the size and CPU time of the entries applied since the last checkpoint. These
// entries are replayed after a crash.
type flushBacklog struct {
	// bytes is the size of the entries.
	bytes int
	// cpuTime is the CPU time spent applying the entries.
	cpuTime time.Duration
}

func (u flushBacklog) plus(v flushBacklog) flushBacklog {
	return flushBacklog{bytes: u.bytes + v.bytes, cpuTime: u.cpuTime + v.cpuTime}
}

// flushCheckInterval is how often the checkpointer checks whether a checkpoint is due, unless
// CheckpointLimits.Flush is shorter.
const flushCheckInterval = time.Second

const (
	// minBurstBytes is the minimum size of a write burst whose end triggers a checkpoint. Smaller
	// bursts wait for the periodic checkpoint.
	minBurstBytes = 4 << 20
	// burstEndRatio defines the end of a write burst: less than 1/burstEndRatio of the unflushed
	// bytes arrived since the last check. A steady load doesn't meet this condition, because by
	// default a periodic checkpoint resets the count in fewer than 50 checks.
	burstEndRatio = 50
)

// exceeds reports whether the size or CPU time in u has reached a limit that triggers an immediate
// checkpoint.
func (u flushBacklog) exceeds(t CheckpointLimits) bool {
	return u.bytes >= t.FlushBytes || t.FlushReplay > 0 && u.cpuTime >= t.FlushReplay
}

// flushSchedule triggers a checkpoint periodically and at the end of a write burst. It waits for
// the end, because checkpoints during a burst would keep rewriting the same hot keys. It doesn't
// wait longer, to keep the replay after a crash short.
type flushSchedule struct {
	interval time.Duration
	// lastDue is when a checkpoint was last due.
	lastDue time.Time
	// lastBytes is the number of unflushed bytes at the previous check.
	lastBytes int
}

// shouldFlush reports whether to write a checkpoint. It is called on every tick, with the current
// number of unflushed bytes.
func (p *flushSchedule) shouldFlush(unflushedBytes int, now time.Time) bool {
	addedBytes := unflushedBytes - p.lastBytes
	p.lastBytes = unflushedBytes
	burstEnded := unflushedBytes >= minBurstBytes && addedBytes >= 0 && addedBytes < unflushedBytes/burstEndRatio
	if !burstEnded && now.Sub(p.lastDue) < p.interval {
		return false
	}
	p.lastDue = now
	return true
}

// retrySoon makes a checkpoint due at the next check. It is called when a full disk has prevented
// one.
func (p *flushSchedule) retrySoon() { p.lastDue = time.Time{} }
