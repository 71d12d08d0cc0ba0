package disk

import (
	"testing"
	"time"
)

// If a process was paused during a call, its disk does not hang.
func TestWatchdogDoesNotCountPauses(t *testing.T) {
	var failure error
	dog := NewWatchdog(time.Second, func(err error) { failure = err })
	call := dog.Begin("the write", 0)
	dog.tick() // a pause takes one tick only
	if failure != nil {
		t.Errorf("failed after one tick: %v", failure)
	}
	call.End()
	for range 2 * ticksPerTimeout {
		dog.tick()
	}
	if failure != nil {
		t.Errorf("failed after the call had returned: %v", failure)
	}
	long := dog.Begin("the flush", time.Second)
	for range ticksPerTimeout + 1 {
		dog.tick()
	}
	if failure != nil {
		t.Errorf("a long call was not given its time: %v", failure)
	}
	for range ticksPerTimeout {
		dog.tick()
	}
	if failure == nil {
		t.Error("a call that hangs was not seen")
	}
	long.End()
}
