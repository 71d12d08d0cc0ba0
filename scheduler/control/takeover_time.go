package control

import (
	"context"
	"runtime"
	"time"
)

// The costs of a takeover are measured on slow members with half a core, for which Go uses
// minProcessors. See docs/performance.md.
const (
	minProcessors = 2
	// The first two costs are divided among the processors.
	takeoverCostPerNode          = 2 * time.Millisecond
	takeoverCostPerReplica       = 1400 * time.Nanosecond
	serialTakeoverCostPerReplica = 300 * time.Nanosecond

	takeoverEstimatePeriod = 5 * time.Second
)

// takeoverTime estimates how long a new metasrv leader needs to renew all leases.
func takeoverTime(nodes, replicas, processors int) time.Duration {
	parallel := time.Duration(nodes)*takeoverCostPerNode + time.Duration(replicas)*takeoverCostPerReplica
	return parallel/time.Duration(max(processors, minProcessors)) + time.Duration(replicas)*serialTakeoverCostPerReplica
}

// estimateTakeoverTime keeps the tracker's estimate current until ctx is cancelled.
func (t *Term) estimateTakeoverTime(ctx context.Context) {
	for Pause(ctx, takeoverEstimatePeriod) {
		counts, err := t.Placed.At(ctx, t.View())
		if err != nil {
			if ctx.Err() == nil {
				t.Log.Warn("the replicas of the cluster could not be counted", "error", err)
			}
			continue
		}
		nodes, replicas := 0, 0
		for _, c := range counts {
			if c.Replicas > 0 {
				nodes, replicas = nodes+1, replicas+c.Replicas
			}
		}
		t.Tracker.SetTakeoverTime(takeoverTime(nodes, replicas, runtime.GOMAXPROCS(0)))
	}
}
