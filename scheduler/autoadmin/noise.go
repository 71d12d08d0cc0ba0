package autoadmin

import (
	"math"
	"time"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// noiseSampleCount is the approximate number of samples in the moving average of the noise.
const noiseSampleCount = 24

// noiseEstimator estimates how much the utilisation gap between two nodes varies by chance within
// the duration minMeasureDelay. A decision's effect is measurable only if it exceeds this noise.
type noiseEstimator struct {
	sampledAt time.Time
	// utilisation maps each live node to its utilisation at sampledAt.
	utilisation map[uint64]float64
	// variance is the mean squared change of the utilisation gap between two nodes, averaged over
	// count samples.
	variance, count float64
}

// update samples the nodes' utilisation, at most once per minMeasureDelay.
func (u *noiseEstimator) update(now time.Time, nodes []balance.Node) {
	if now.Sub(u.sampledAt).Abs() < minMeasureDelay {
		return
	}
	used := make(map[uint64]float64, len(nodes))
	sum, squares, n := 0.0, 0.0, 0.0
	for _, node := range nodes {
		if !node.Live {
			continue
		}
		used[node.ID] = node.Utilisation
		if before, known := u.utilisation[node.ID]; known {
			change := node.Utilisation - before
			sum, squares, n = sum+change, squares+change*change, n+1
		}
	}
	if u.sampledAt, u.utilisation = now, used; n > 1 {
		u.count = min(u.count+1, noiseSampleCount)
		u.variance += (2*(squares-sum*sum/n)/(n-1) - u.variance) / u.count
	}
}

// threshold returns the smallest expected gain that can be told apart from noise.
func (u *noiseEstimator) threshold() float64 {
	return min(max(minMeasurableGain, noiseSigmas*math.Sqrt(max(0, u.variance))), maxNoiseThreshold)
}
