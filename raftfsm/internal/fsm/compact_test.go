package fsm

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSmallCheckpointsDoNotScanTheState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		defer b.Checkpoints.Close(false)
		for i := range 10 * measureDivisor {
			b.put(key(i), "v")
		}
		var g sizeGauge
		now := time.Now()
		if !g.due(1, now) || g.measure(b.Applied.Load().View, now) < 10*measureDivisor*pairOverhead {
			t.Fatal("the first checkpoint doesn't measure the state")
		}
		if g.due(5, now) || !g.due(0, now.Add(measurePeriod)) || !g.due(10, now) {
			t.Errorf("it is due at the wrong time: %+v", g)
		}
	})
}
