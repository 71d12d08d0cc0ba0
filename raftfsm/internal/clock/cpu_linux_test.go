package clock

import (
	"testing"
	"time"
)

// On a busy machine an entry waits for the processor while it is executed. This time must not
// count, because it doesn't show how long a replay at the next start would take.
func TestWaitingIsNotExecuting(t *testing.T) {
	const wait = 200 * time.Millisecond
	end := MeasureCPU()
	<-time.After(wait)
	if took := end(); took > wait/2 {
		t.Errorf("%v of a wait of %v count as executing", took, wait)
	}
	end = MeasureCPU()
	for began := threadClock(); threadClock()-began < time.Millisecond; {
	}
	if took := end(); took < time.Millisecond {
		t.Errorf("%v count of a millisecond of work", took)
	}
}
