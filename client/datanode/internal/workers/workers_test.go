package workers

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestTasksRunConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New()
		defer p.Close()
		var ended atomic.Int32
		for range 2 * maxIdle {
			p.Go(func() {
				time.Sleep(time.Second)
				ended.Add(1)
			})
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if got := ended.Load(); got != 2*maxIdle {
			t.Errorf("%d of %d tasks have ended", got, 2*maxIdle)
		}
		if got := p.idle.Load(); got != maxIdle {
			t.Errorf("the pool keeps %d goroutines, want %d", got, maxIdle)
		}
	})
}

func TestCloseWaitsForRunningTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New()
		ended := false
		p.Go(func() {
			time.Sleep(time.Second)
			p.Go(func() { t.Error("a task has begun after Close") })
			ended = true
		})
		p.Close()
		if !ended {
			t.Error("Close has returned before the task")
		}
	})
}
