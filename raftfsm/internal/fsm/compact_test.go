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
		for i := range 10 * remeasureKeyDivisor {
			b.put(key(i), "v")
		}
		var g stateSizeGauge
		now := time.Now()
		if !g.shouldMeasure(1, now) || g.measure(b.Applied.Load().View, now) < 10*remeasureKeyDivisor*keyValueOverheadBytes {
			t.Fatal("the first checkpoint doesn't measure the state")
		}
		if g.shouldMeasure(5, now) || !g.shouldMeasure(0, now.Add(remeasureInterval)) || !g.shouldMeasure(10, now) {
			t.Errorf("it is due at the wrong time: %+v", g)
		}
	})
}
