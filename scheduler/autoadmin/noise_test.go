package autoadmin

import (
	"math"
	"testing"
	"time"

	"github.com/metasrv/metasrv/scheduler/balance"
)

func TestVisiblePromise(t *testing.T) {
	for name, test := range map[string]struct{ first, second, want float64 }{
		"constant load":             {0, 0, leastVisible},
		"both nodes swing together": {0.2, 0.2, leastVisible},
		"one node swings":           {0.05, 0, 0.15},
		"one node swings widely":    {0.4, 0, alwaysVisible},
	} {
		var u noise
		for i := range 10 {
			high := float64(i % 2)
			u.follow(time.Unix(0, 0).Add(time.Duration(i)*measureAfter), []balance.Node{
				{ID: 1, Live: true, Utilisation: 0.3 + high*test.first}, {ID: 2, Live: true, Utilisation: 0.5 + high*test.second},
			})
		}
		if got := u.visible(); math.Abs(got-test.want) > 1e-6 {
			t.Errorf("%s: promises are visible from %g, want %g", name, got, test.want)
		}
	}
}
