package heap

import (
	"context"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"
)

func TestSmallHeapsAreCollectedLessOften(t *testing.T) {
	for _, c := range []struct {
		live uint64
		want int
	}{
		{0, 75},
		{1 << 20, 400},
		{64 << 20, 400},
		{128 << 20, 150},
		{160 << 20, 100},
		{320 << 20, 75},
		{4 << 30, 75},
	} {
		if got := gcPercentFor(c.live); got != c.want {
			t.Errorf("%d MB may grow by %d percent, want %d", c.live>>20, got, c.want)
		}
	}
}

func TestCollectionIsPaced(t *testing.T) {
	t.Setenv("GOGC", "")
	runtime.GC() // so that the size of the heap is known
	was := currentGCPercent()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); (&Tuner{gcPercent: minGCPercent}).Tune(ctx) }()
		time.Sleep(2 * tuneInterval)
		if got := currentGCPercent(); got <= minGCPercent {
			t.Errorf("the heap may grow by %d percent", got)
		}
		stop()
		<-done
	})
	if got := currentGCPercent(); got != was {
		t.Errorf("afterwards the heap may grow by %d percent, before by %d", got, was)
	}
}

func TestOperatorsGOGCIsKept(t *testing.T) {
	t.Setenv("GOGC", "50")
	was := currentGCPercent()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); (&Tuner{gcPercent: minGCPercent}).Tune(ctx) }()
		time.Sleep(2 * tuneInterval)
		if got := currentGCPercent(); got != was {
			t.Errorf("the heap may grow by %d percent, before by %d", got, was)
		}
		stop()
		<-done
	})
}

// currentGCPercent returns the growth that is set now.
func currentGCPercent() int {
	percent := debug.SetGCPercent(minGCPercent)
	debug.SetGCPercent(percent)
	return percent
}

// The names of the runtime's metrics are right.
func TestSizesAreRead(t *testing.T) {
	block := make([]byte, 8<<20)
	runtime.GC()
	if live, held, counted := readHeapSizes(); live < 8<<20 || held < live || counted < held {
		t.Errorf("with 8 MB in use, %d bytes are live, %d held and %d counted", live, held, counted)
	}
	runtime.KeepAlive(block)
}
