package clock

import "testing"

// Since never returns less than the monotonic clock shows.
func TestSinceNeverUnderestimates(t *testing.T) {
	before := Now()
	for range 1000 {
		if now := Now(); now.Since(before) < now.Sub(before.Time) {
			t.Fatalf("%v lies %s behind %v", now, now.Since(before), before)
		}
	}
}
