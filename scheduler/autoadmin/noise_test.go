package autoadmin

import (
	"math"
	"testing"
	"time"

	"github.com/metasrv/metasrv/scheduler/balance"
)

func TestNoiseThreshold(t *testing.T) {
	for name, test := range map[string]struct{ first, second, want float64 }{
		"constant load":             {0, 0, minMeasurableGain},
		"both nodes swing together": {0.2, 0.2, minMeasurableGain},
		"one node swings":           {0.05, 0, 0.15},
		"one node swings widely":    {0.4, 0, maxNoiseThreshold},
	} {
		var u noiseEstimator
		for i := range 10 {
			high := float64(i % 2)
			u.update(time.Unix(0, 0).Add(time.Duration(i)*minMeasureDelay), []balance.Node{
				{ID: 1, Live: true, Utilisation: 0.3 + high*test.first}, {ID: 2, Live: true, Utilisation: 0.5 + high*test.second},
			})
		}
		if got := u.threshold(); math.Abs(got-test.want) > 1e-6 {
			t.Errorf("%s: gains are measurable from %g, want %g", name, got, test.want)
		}
	}
}
