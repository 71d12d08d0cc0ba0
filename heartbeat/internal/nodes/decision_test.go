package nodes

import (
	"testing"
	"time"
)

// Full reports that aren't urgent are requested one after the other.
func TestFullReportsAreRateLimited(t *testing.T) {
	var limiter fullReportLimiter
	start := time.Now()
	asked := 0
	for i := range 1000 { // during one second, 1,000 nodes with 1,000 replicas each
		if limiter.Allow(start.Add(time.Duration(i)*time.Millisecond), 1000) {
			asked++
		}
	}
	if asked != FullReportRate/1000 {
		t.Errorf("%d nodes were asked in a second", asked)
	}
}
