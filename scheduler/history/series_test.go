package history

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/load"
)

// The load history of a young table is the load that the scheduler plans with, as soon as it plans.
func TestSeriesOfANewTable(t *testing.T) {
	for _, window := range []time.Duration{20 * time.Second, load.Window * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			writes := float32(10)
			c := newCluster(t, func(time.Time) load.Load { return load.Load{Write: writes} }, func(cfg *control.Config) { cfg.Flags.LoadWindow = window })
			c.period = 5 * time.Second
			id := c.CreateTable("t", 1, 1, 2)
			for windows := range 4 {
				c.pass(window)
				series, want := c.loop.seriesOf(id, time.Now()), c.loop.Table(id, time.Now()).Present
				if len(series) != 1 || len(series[0].Means) != 1 || series[0].Means[0] != want || want.Write == 0 {
					t.Errorf("after %d windows of %s the history is %+v, want %+v", windows+1, window, series, want)
				}
				writes *= 2
			}
		})
	}
}
