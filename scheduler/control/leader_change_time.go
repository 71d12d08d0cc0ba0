package control

import (
	"context"
	"runtime"
	"time"
)

// The costs of a leader change are measured on slow members with half a core, for which Go uses
// minProcessors. See docs/performance.md.
const (
	minProcessors = 2
	// The first two costs are divided among the processors.
	leaderChangeCostPerNode          = 2 * time.Millisecond
	leaderChangeCostPerReplica       = 1400 * time.Nanosecond
	serialLeaderChangeCostPerReplica = 300 * time.Nanosecond

	leaderChangeEstimatePeriod = 5 * time.Second
)

// leaderChangeTime estimates how long a new metasrv leader needs to renew all leases.
func leaderChangeTime(nodes, replicas, processors int) time.Duration {
	parallel := time.Duration(nodes)*leaderChangeCostPerNode + time.Duration(replicas)*leaderChangeCostPerReplica
	return parallel/time.Duration(max(processors, minProcessors)) + time.Duration(replicas)*serialLeaderChangeCostPerReplica
}

// estimateLeaderChangeTime keeps the tracker's estimate current until ctx is cancelled.
func (t *Term) estimateLeaderChangeTime(ctx context.Context) {
	for ok := true; ok; ok = Pause(ctx, leaderChangeEstimatePeriod) {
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
		t.Tracker.SetLeaderChangeTime(leaderChangeTime(nodes, replicas, runtime.GOMAXPROCS(0)))
	}
}
