package autoadmin

import (
	"math"
	"time"
)

// noiseSampleCount is the approximate number of samples in the moving average of the noise.
const noiseSampleCount = 24

// noiseEstimator estimates how much the utilisation gap between two nodes varies within
// minMeasureDelay for other reasons than their load, such as compactions.
type noiseEstimator struct {
	sampledAt time.Time
	// readings maps node ids to their readings at sampledAt.
	readings map[uint64]nodeReading
	// variance is the mean squared change of the utilisation gap between two nodes, averaged over
	// count samples.
	variance, count float64
}

// update adds a sample, at most once per minMeasureDelay.
func (u *noiseEstimator) update(now time.Time, readings map[uint64]nodeReading) {
	if now.Sub(u.sampledAt).Abs() < minMeasureDelay {
		return
	}
	sum, squares, n := 0.0, 0.0, 0.0
	for id, after := range readings {
		if before := u.readings[id]; before.isComparableTo(after) {
			change := after.utilisation - before.utilisation - (after.load-before.load)/before.capacity
			sum, squares, n = sum+change, squares+change*change, n+1
		}
	}
	if u.sampledAt, u.readings = now, readings; n > 1 {
		u.count = min(u.count+1, noiseSampleCount)
		u.variance += (2*(squares-sum*sum/n)/(n-1) - u.variance) / u.count
	}
}

// threshold returns the smallest expected gain that can be told apart from noise.
func (u *noiseEstimator) threshold() float64 {
	return max(minMeasurableGain, noiseSigmas*math.Sqrt(max(0, u.variance)))
}
