package client

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCopiesShareTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l CopyLimiter
		expect := func(want time.Duration) {
			t.Helper()
			began := time.Now()
			var copies sync.WaitGroup
			for range 2 {
				copies.Go(func() {
					if err := l.Wait(t.Context(), 5e6); err != nil {
						t.Error(err)
					}
				})
			}
			copies.Wait()
			if took := time.Since(began); (took - want).Abs() > 3*copyChunkDuration {
				t.Errorf("10 MB took %s, want %s", took, want)
			}
		}
		expect(0)
		l.SetLimit(1e6)
		expect(10 * time.Second)
		time.AfterFunc(2*time.Second, func() { l.SetLimit(0) })
		expect(2 * time.Second)
	})
}
