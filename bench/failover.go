package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// attemptTimeout is the longest time for one write in the failover measurement. Without it, a write
// that etcd accepts while there is no leader would wait for seconds.
const attemptTimeout = 250 * time.Millisecond

// measureFailoverTimes repeatedly kills the leader of c while one client writes. It returns the
// time from each kill to the next acknowledged write.
func measureFailoverTimes(ctx context.Context, c *cluster, runs int) ([]time.Duration, error) {
	cl, err := c.connect(c.client)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	var writer sync.WaitGroup
	defer writer.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w := &steadyWriter{put: cl.put, acknowledged: make(chan time.Time, 1)}
	writer.Go(func() { w.run(ctx) })
	var took []time.Duration
	for range runs {
		d, err := w.measureFailover(ctx, c)
		if err != nil {
			return took, err
		}
		took = append(took, d)
	}
	return took, nil
}

// steadyWriter writes one key in a loop, to detect when writes resume after a failover.
type steadyWriter struct {
	put   requestFunc
	count atomic.Uint64
	// waiting is set while failover waits for the next acknowledgement.
	waiting      atomic.Bool
	acknowledged chan time.Time
}

func (w *steadyWriter) run(ctx context.Context) {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := w.put(attempt, "bench/failover")
		cancel()
		if err != nil {
			loadgen.Sleep(ctx, time.Millisecond)
			continue
		}
		w.count.Add(1)
		if w.waiting.CompareAndSwap(true, false) {
			w.acknowledged <- time.Now()
		}
	}
}

// measureFailover kills the leader, measures the time to the next acknowledged write, and restarts
// the killed member.
func (w *steadyWriter) measureFailover(ctx context.Context, c *cluster) (time.Duration, error) {
	const steady = 100 // writes before the kill
	limit := time.Now().Add(leaderWaitTimeout)
	for begin := w.count.Load(); w.count.Load() < begin+steady; {
		if time.Now().After(limit) || !loadgen.Sleep(ctx, 10*time.Millisecond) {
			return 0, fmt.Errorf("%s: writes don't go on", c.name())
		}
	}
	// Vary the time of the kill relative to the members' timers.
	loadgen.Sleep(ctx, rand.N(500*time.Millisecond))
	i, err := c.awaitLeader(ctx)
	if err != nil {
		return 0, err
	}
	killed := time.Now()
	c.members[i].Kill()
	w.waiting.Store(true)
	var took time.Duration
	select {
	case at := <-w.acknowledged:
		took = at.Sub(killed)
	case <-time.After(leaderWaitTimeout):
		return 0, fmt.Errorf("%s: no write was acknowledged for %s after its leader was killed", c.name(), leaderWaitTimeout)
	}
	if err := c.startMember(c.members[i]); err != nil {
		return 0, err
	}
	loadgen.Sleep(ctx, memberCatchUpTime)
	return took, nil
}

// memberCatchUpTime is the time for a member to start and catch up.
const memberCatchUpTime = 2 * time.Second

// medianAndWorst returns the median and the maximum of several durations.
func medianAndWorst(all []time.Duration) (median, worst time.Duration) {
	sorted := slices.Sorted(slices.Values(all))
	return sorted[len(sorted)/2], sorted[len(sorted)-1]
}
