package pacer

import (
	"fmt"
	"os"
	"time"
)

const (
	// Pressure is measured over sampleInterval. A sample older than maxSampleAge is not used.
	sampleInterval, maxSampleAge = 200 * time.Millisecond, 2 * time.Second
	// highPressure is the share of the time in which a thread has waited for a processor.
	highPressure = 0.25
)

// Pressure reads the pressure stall information of Linux. It is not safe for concurrent use.
type Pressure struct {
	// paths are tried in order.
	paths     []string
	sampledAt time.Time
	stalled   time.Duration
	high      bool
}

// CPUPressure returns the Pressure on the processors of the container, or else of the machine.
func CPUPressure() *Pressure {
	return &Pressure{paths: []string{"/sys/fs/cgroup/cpu.pressure", "/proc/pressure/cpu"}}
}

// IsHigh reports whether the last sample is above highPressure. It is false without one.
func (p *Pressure) IsHigh() bool {
	if age := time.Since(p.sampledAt); age >= sampleInterval {
		stalled := p.read()
		p.high = age < maxSampleAge && float64(stalled-p.stalled) > highPressure*float64(age)
		p.sampledAt, p.stalled = time.Now(), stalled
	}
	return p.high
}

// read returns the time in which some thread has waited so far, or 0.
func (p *Pressure) read() time.Duration {
	for _, path := range p.paths {
		var average string
		var micros int64
		data, _ := os.ReadFile(path) // Sscanf fails too
		if _, err := fmt.Sscanf(string(data), "some %s %s %s total=%d", &average, &average, &average, &micros); err == nil {
			return time.Duration(micros) * time.Microsecond
		}
	}
	return 0
}
