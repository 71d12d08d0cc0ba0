package autoadmin

import (
	"math"
	"testing"
	"time"
)

func TestNoiseThreshold(t *testing.T) {
	for name, test := range map[string]struct{ first, second, firstLoad, want float64 }{
		"constant load":                 {0, 0, 0, minMeasurableGain},
		"both nodes swing together":     {0.2, 0.2, 0, minMeasurableGain},
		"one node swings":               {0.05, 0, 0, 0.15},
		"one node swings with its load": {0.4, 0, 0.4, minMeasurableGain},
	} {
		var u noiseEstimator
		for i := range 10 {
			high := float64(i % 2)
			u.update(time.Unix(0, 0).Add(time.Duration(i)*minMeasureDelay), map[uint64]nodeReading{
				1: readingOf(high*test.firstLoad, 0.3+high*test.first), 2: readingOf(0, 0.5+high*test.second),
			})
		}
		if got := u.threshold(); math.Abs(got-test.want) > 1e-6 {
			t.Errorf("%s: gains are measurable from %g, want %g", name, got, test.want)
		}
	}
}
