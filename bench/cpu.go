package main

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
)

// samplePeriod is the interval at which the CPU time of the servers is read. It limits the error at
// each end of a measurement.
const samplePeriod = 50 * time.Millisecond

// cpuMeter records the CPU time of servers while a load runs. Only the load knows when its warm-up
// ends.
type cpuMeter struct {
	pids  []int
	times []time.Time
	cpu   []time.Duration
}

// measure runs a load on servers. It returns the load's report, and the CPU time of the servers for
// each operation. The CPU time is 0 if it is unknown.
func measure(ctx context.Context, pids []int, load func() (*loadgen.Report, error)) (*loadgen.Report, time.Duration, error) {
	m := &cpuMeter{pids: pids}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for m.sample() && loadgen.Sleep(ctx, samplePeriod) {
		}
	}()
	r, err := load()
	cancel()
	<-done
	if err != nil || r.Operations == 0 {
		return r, 0, err
	}
	return r, (m.at(r.Ended) - m.at(r.Began)) / time.Duration(r.Operations), nil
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

// at returns the CPU time used until t. It interpolates between two samples.
func (m *cpuMeter) at(t time.Time) time.Duration {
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
