package processor

import (
	"context"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// burn uses CPU time. The simulated time stands still meanwhile.
func burn(cpu time.Duration) {
	for end := threadTime() + cpu; threadTime() < end; {
	}
}

// With a tenth of the speed, work takes ten times as long. That holds for one piece of work, and
// for several at the same time.
func TestWorkTakesLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const speed, each, workers = 0.1, 5 * time.Millisecond, 4
		p, began := New(speed), time.Now()
		var work sync.WaitGroup
		for range workers {
			work.Go(func() {
				w := p.Begin()
				burn(each)
				w.Wait(t.Context())
				burn(each)
				w.End(t.Context())
			})
		}
		work.Wait()
		took := time.Since(began).Seconds()
		if minTime := (2 * workers * each).Seconds() / speed; took < minTime || took > 1.5*minTime {
			t.Errorf("the work took %.2f s, want %.2f s", took, minTime)
		}
		if usage := p.Usage(); math.Abs(usage-1) > 1e-6 {
			t.Errorf("the processor was used by %.2f while it had always work", usage)
		}
		time.Sleep(time.Second)
		w := p.Begin()
		burn(each)
		w.End(t.Context())
		if usage := p.Usage(); usage < 0.04 || usage > 0.08 {
			t.Errorf("the processor was used by %.3f, want 0.05", usage)
		}
	})
}

func TestWaitEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began, w := time.Now(), New(1e-6).Begin()
		burn(time.Millisecond)
		w.End(ctx)
		if took := time.Since(began); took != time.Second {
			t.Errorf("it waited %s after its context had ended at 1s", took)
		}
	})
}

func TestNoProcessor(t *testing.T) {
	var p *Processor
	w := p.Begin()
	w.Wait(t.Context())
	w.End(t.Context())
}
