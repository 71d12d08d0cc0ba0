package autoadmin

import (
	"math"
	"time"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// noiseWindows is about how many measurements the estimate of the noise averages.
const noiseWindows = 24

// noise estimates how much the difference in utilisation between two nodes fluctuates within
// measureAfter. A smaller effect of a decision can't be measured.
type noise struct {
	at time.Time
	// used has the utilisation of the live nodes at that time.
	used map[uint64]float64
	// variance is the mean squared change of the difference between two nodes, over count
	// measurements.
	variance, count float64
}

// update takes a measurement if one is due.
func (u *noise) update(now time.Time, nodes []balance.Node) {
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

// threshold returns the smallest expected gain that can be told apart from noise.
func (u *noise) threshold() float64 {
	return min(max(minMeasurableGain, noiseSigmas*math.Sqrt(max(0, u.variance))), maxNoiseThreshold)
}
