package proc

import (
	"errors"
	"time"
)

const (
	// quotaPeriod is the default period of Linux's CPU bandwidth control.
	quotaPeriod = 100 * time.Millisecond
	// quotaSampleInterval is how often LimitCPU reads the CPU time of the process.
	quotaSampleInterval = 10 * time.Millisecond
)

// LimitCPU limits the process to the given number of cores until it exits. Like the CPU limit of a
// container, it stops the process for the rest of each 100 ms in which it has used its quota. It
// uses signals, so it needs no privileges, and must not be combined with Pause.
func (p *Process) LimitCPU(cores float64) error {
	used, ok := CPUTime(p.PID())
	if !ok {
		return errors.New("a CPU limit needs /proc")
	}
	quota := time.Duration(cores * float64(quotaPeriod))
	go func() {
		allowed, periodEnd := used+quota, time.Now().Add(quotaPeriod)
		for !p.Exited() {
			time.Sleep(quotaSampleInterval)
			used, _ = CPUTime(p.PID())
			if used >= allowed && time.Now().Before(periodEnd) {
				p.Pause()
				time.Sleep(time.Until(periodEnd))
				p.Resume()
			}
			// An overrun is paid back in the next periods. Unused quota expires.
			for !time.Now().Before(periodEnd) {
				allowed, periodEnd = min(allowed, used)+quota, periodEnd.Add(quotaPeriod)
			}
		}
	}()
	return nil
}
