package observed

import (
	"math"
	"time"

	"github.com/metasrv/metasrv/router"
)

const (
	// recentReplicaDecay is the factor by which the count of recently added replicas decays per
	// recentReplicaDecayInterval. It matches the rate at which their load appears in load.History.
	recentReplicaDecay         = 0.75
	recentReplicaDecayInterval = 10 * time.Minute
	// ArrivalPeriod is how often Counter.WithCounts must be called. The Counter timestamps new
	// replicas when it reads the change feed, so rarer calls make those times inaccurate.
	ArrivalPeriod = 10 * time.Second
)

// RecentReplicaCounts maps a node id to the net number of replicas recently added to the node. The
// numbers decay exponentially.
type RecentReplicaCounts map[uint64]float64

// recentReplicaCounter maintains the exponentially decaying counts of replicas recently added to
// each node.
type recentReplicaCounter struct {
	count RecentReplicaCounts
	// decayedAt is when the counts were last decayed, and readAt is when the Counter was last used.
	decayedAt, readAt time.Time
	// stale makes add ignore route changes. It is set if the change feed was not read for a long
	// time, because the backlog may contain old changes.
	stale bool
}

// decay applies the exponential decay for the time elapsed until now. Call it before add.
func (a *recentReplicaCounter) decay(now time.Time) {
	a.stale = now.Sub(a.readAt) > 6*ArrivalPeriod
	a.readAt = now
	if a.count == nil {
		a.count, a.decayedAt = RecentReplicaCounts{}, now
	}
	if elapsed := now.Sub(a.decayedAt); elapsed >= ArrivalPeriod {
		left := math.Pow(recentReplicaDecay, elapsed.Seconds()/recentReplicaDecayInterval.Seconds())
		for node, replicas := range a.count {
			if replicas *= left; math.Abs(replicas) < 0.01 {
				delete(a.count, node)
				continue
			}
			a.count[node] = replicas
		}
		a.decayedAt = now
	}
}

// add counts the replicas of an encoded route as added if sign is 1, and as removed if sign is -1.
func (a *recentReplicaCounter) add(route []byte, sign float64) error {
	if a.stale {
		return nil
	}
	return router.ReplicasIn(route, func(node uint64, _ bool) { a.count[node] += sign })
}
