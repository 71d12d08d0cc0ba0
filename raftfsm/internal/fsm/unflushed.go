package fsm

import "time"

// unflushed measures the entries since the last checkpoint. A killed member executes them again at
// its next start.
type unflushed struct {
	// bytes is the size of the entries.
	bytes int
	// cpuTime is the processor time that it took to execute them.
	cpuTime time.Duration
}

func (u unflushed) plus(v unflushed) unflushed {
	return unflushed{bytes: u.bytes + v.bytes, cpuTime: u.cpuTime + v.cpuTime}
}

// flushCheckInterval is how often the checkpointer checks whether a checkpoint is due, unless
// Limits.Flush is shorter.
const flushCheckInterval = time.Second

const (
	// burstBytes is the smallest burst of writes that is flushed at its end. A smaller one waits
	// for the interval.
	burstBytes = 4 << 20
	// burstEndRatio defines the end of a burst. A burst is over when less than a 50th of the bytes
	// that the checkpoint lacks has arrived since the last check. Under a steady load, that takes
	// 50 checks, and the default interval ends before.
	burstEndRatio = 50
)

// exceeds reports whether a checkpoint is due because of the size or the execution time of the
// entries, however recent the last checkpoint is.
func (u unflushed) exceeds(t Limits) bool {
	return u.bytes >= t.FlushBytes || t.FlushReplay > 0 && u.cpuTime >= t.FlushReplay
}

// flushSchedule decides when a checkpoint is due by time, whatever its size. Each checkpoint writes
// all keys that have changed, so checkpoints should be rare during a long burst. After the burst,
// the keys that it changed most often change no more. Then a checkpoint is due, so that a member
// that is killed later has little to execute again.
type flushSchedule struct {
	interval time.Duration
	// lastDue is when a checkpoint was last due.
	lastDue time.Time
	// lastBytes is the number of bytes that the checkpoint lacked at the last check.
	lastBytes int
}

// due reports whether a checkpoint is due. pending is the number of bytes that the checkpoint
// lacks. due is called at each check.
func (p *flushSchedule) due(pending int, now time.Time) bool {
	came := pending - p.lastBytes
	p.lastBytes = pending
	over := pending >= burstBytes && came >= 0 && came < pending/burstEndRatio
	if !over && now.Sub(p.lastDue) < p.interval {
		return false
	}
	p.lastDue = now
	return true
}

// retrySoon records that the disk has no space for the checkpoint that was due. The checkpoint is
// due again at each check.
func (p *flushSchedule) retrySoon() { p.lastDue = time.Time{} }
