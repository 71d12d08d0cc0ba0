package history

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/load"
)

func TestYoungForecastFollowsASteadyLoad(t *testing.T) {
	for name, start := range map[string]struct {
		load   load.Load
		length time.Duration
	}{
		"idle first window":    {length: 11 * time.Minute},
		"partial first window": {length: 9 * time.Minute},
		"idle for hours":       {length: 7 * time.Hour},
		"import":               {load.Load{Write: 100}, 10 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			current := start.load
			c := newCluster(t, func(time.Time) load.Load { return current })
			id := c.CreateTable("t", 1, 1, 2)
			c.pass(start.length)
			current = load.Load{Write: 10, Read: 40}
			for _, wait := range []time.Duration{7 * time.Minute, time.Hour, 8 * time.Hour} {
				c.pass(wait)
				now := time.Now()
				for of, r := range map[string]Report{
					"node": c.loop.SingleNode(1, now), "table": c.loop.Table(id, now), "region": c.loop.Region(clustertest.RegionID(id, 0), now),
				} {
					for _, hours := range []int{1, 6, 24} {
						if got := r.Forecasts[hours-1].Load; !near(got, current, 0.1) {
							t.Errorf("%s, after another %s: the %s expects %v in %d hours, want %v", name, wait, of, got, hours, current)
						}
					}
				}
			}
			// The scheduler decides by the highest of the present load and the forecasts.
			r := c.loop.Node(1, time.Now())
			peak := r.Present
			for _, f := range r.Forecasts {
				peak = maxLoad(peak, f.Load)
			}
			if placed, _ := c.loop.NodePeakForecast(1); !near(peak, current, 0.1) || !near(placed, current, 0.1) {
				t.Errorf("%s: the capacity policy expects %v and placement %v, want %v", name, peak, placed, current)
			}
		})
	}
}
