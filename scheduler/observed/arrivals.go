package observed

import (
	"math"
	"time"

	"github.com/metasrv/metasrv/router"
)

const (
	// arrivalDecay is the factor by which the count of newly arrived replicas decays in each
	// arrivalStep. It matches the rate at which load.History picks up their load.
	arrivalDecay = 0.75
	arrivalStep  = 10 * time.Minute
	// ArrivalPeriod is how often a Counter must be used, so that it knows when replicas arrived.
	ArrivalPeriod = 10 * time.Second
)

// Arrived has the net number of replicas that recently arrived on each node. The numbers decay
// exponentially.
type Arrived map[uint64]float64

// arrivals counts the replicas that recently arrived on nodes.
type arrivals struct {
	count Arrived
	// decayedAt is the time of the last decay, and readAt the time of the last use.
	decayedAt, readAt time.Time
	// stale means that the changes that are being read may be from long ago.
	stale bool
}

// decay decays the counts up to now. Call it before changes are added.
func (a *arrivals) decay(now time.Time) {
	a.stale = now.Sub(a.readAt) > 6*ArrivalPeriod
	a.readAt = now
	if a.count == nil {
		a.count, a.decayedAt = Arrived{}, now
	}
	if elapsed := now.Sub(a.decayedAt); elapsed >= ArrivalPeriod {
		left := math.Pow(arrivalDecay, elapsed.Seconds()/arrivalStep.Seconds())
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

// add adds the replicas in an encoded route if times is 1, and removes them if times is -1.
func (a *arrivals) add(route []byte, times float64) error {
	if a.stale {
		return nil
	}
	return router.ReplicasIn(route, func(node uint64, _ bool) { a.count[node] += times })
}
