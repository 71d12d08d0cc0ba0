package autoadmin

import (
	"math"
	"time"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// noiseWindows is about how many measurements the estimate of the noise averages.
const noiseWindows = 24

// noise measures how much the differences between nodes change in the time after which an effect is
// measured. Most of that is the load's own doing, so a smaller effect can't be seen.
type noise struct {
	at time.Time
	// used has the utilisation of the live nodes at that time.
	used map[uint64]float64
	// variance is the mean square by which the difference of two nodes has changed, in count times.
	variance, count float64
}

// follow takes a measurement if one is due.
func (u *noise) follow(now time.Time, nodes []balance.Node) {
	if now.Sub(u.at).Abs() < measureAfter {
		return
	}
	used := make(map[uint64]float64, len(nodes))
	sum, squares, n := 0.0, 0.0, 0.0
	for _, node := range nodes {
		if !node.Live {
			continue
		}
		used[node.ID] = node.Utilisation
		if before, known := u.used[node.ID]; known {
			change := node.Utilisation - before
			sum, squares, n = sum+change, squares+change*change, n+1
		}
	}
	if u.at, u.used = now, used; n > 1 {
		u.count = min(u.count+1, noiseWindows)
		u.variance += (2*(squares-sum*sum/n)/(n-1) - u.variance) / u.count
	}
}

// visible returns the smallest promise that can be judged.
func (u *noise) visible() float64 {
	return min(max(leastVisible, beyondDoubt*math.Sqrt(max(0, u.variance))), alwaysVisible)
}
