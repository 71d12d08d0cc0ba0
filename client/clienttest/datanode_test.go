package clienttest

import (
	"testing"
	"testing/synctest"
)

// The heartbeat task may be about to collect a report when Stop begins to wait for it.
func TestStopLetsTheLastReportEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		done := make(chan error, 1)
		d := &Datanode{t: t, done: done, cancel: func() {}}
		go d.Stop()
		synctest.Wait()
		if d.mu.TryLock() {
			d.mu.Unlock()
		} else {
			t.Error("Stop holds the lock that a report needs")
		}
		done <- nil
		synctest.Wait()
		d.Stop() // a second call returns at once
	})
}
