package failures

import (
	"testing"
	"time"
)

func TestBackoff(t *testing.T) {
	var i backoff
	now := time.Now()
	for _, want := range []time.Duration{time.Minute, 2 * time.Minute, 4 * time.Minute} {
		i.recordFailure("full disk", now)
		i.recordFailure("the same failure", now.Add(time.Second))
		if i.reasonAt(now.Add(want-1)) != "full disk" || i.reasonAt(now.Add(want)) != "" {
			t.Errorf("avoided until %s, want %s", i.until.Sub(now), want)
		}
		now = i.until
	}
	for range 100 {
		now = i.until
		i.recordFailure("full disk", now)
	}
	if longest := i.until.Sub(now); longest != maxBackoff {
		t.Errorf("avoided for %s after 100 failures", longest)
	}
	now = i.until.Add(2 * maxBackoff)
	if i.recordFailure("again", now); i.until.Sub(now) != minBackoff {
		t.Errorf("avoided for %s after two good hours", i.until.Sub(now))
	}
}
