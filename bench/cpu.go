package main

import (
	"context"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
)

// samplePeriod is the sampling interval for the CPU time of the servers. It bounds the
// interpolation error at the start and end of a measurement.
const samplePeriod = 50 * time.Millisecond

// cpuMeter periodically samples the CPU time of the servers. The CPU time of the warm-up must be
// excluded, but only the load generator's final report says when the warm-up ended. The samples
// allow looking that moment up afterwards.
type cpuMeter struct {
	pids  []int
	times []time.Time
	cpu   []time.Duration
}

// measureCPU calls load, and returns its report and the CPU time per operation of the processes in
// pids. The CPU time is 0 if it is unknown.
func measureCPU(ctx context.Context, pids []int, load func() (*loadgen.Report, error)) (*loadgen.Report, time.Duration, error) {
	m := &cpuMeter{pids: pids}
	ctx, cancel := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for m.sample() && loadgen.Sleep(ctx, samplePeriod) {
		}
	})
	r, err := load()
	cancel()
	sampler.Wait()
	m.sample() // the load may have ended after the last periodic sample
	if err != nil || r.Operations == 0 {
		return r, 0, err
	}
	return r, (m.cpuTimeAt(r.Ended) - m.cpuTimeAt(r.Began)) / time.Duration(r.Operations), nil
}

func (m *cpuMeter) sample() bool {
	var sum time.Duration
	for _, pid := range m.pids {
		t, ok := proc.CPUTime(pid)
		if !ok {
			return false
		}
		sum += t
	}
	m.times, m.cpu = append(m.times, time.Now()), append(m.cpu, sum)
	return true
}

// cpuTimeAt returns the CPU time used until t. It interpolates between two samples.
func (m *cpuMeter) cpuTimeAt(t time.Time) time.Duration {
	for i := range m.times {
		if m.times[i].Before(t) {
			continue
		}
		if i == 0 {
			return m.cpu[0]
		}
		share := float64(t.Sub(m.times[i-1])) / float64(m.times[i].Sub(m.times[i-1]))
		return m.cpu[i-1] + time.Duration(share*float64(m.cpu[i]-m.cpu[i-1]))
	}
	if len(m.cpu) == 0 {
		return 0
	}
	return m.cpu[len(m.cpu)-1]
}
