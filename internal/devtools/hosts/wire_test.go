package hosts

import (
	"testing"
	"time"
)

func TestBottleneckQueuesAndThenDrops(t *testing.T) {
	const size, transmission = 1000, 10 * time.Millisecond
	b := bottleneck{bitsPerSecond: 800e3}
	now := time.Unix(0, 0)
	for i := range bottleneckBuffer/transmission + 1 {
		departure, ok := b.admit(now, size)
		if want := (i + 1) * transmission; !ok || departure.Sub(now) != want {
			t.Fatalf("packet %d is admitted: %t, and leaves after %s; want %s", i, ok, departure.Sub(now), want)
		}
	}
	if _, ok := b.admit(now, size); ok {
		t.Error("a full queue has admitted a packet")
	}
	now = now.Add(time.Second)
	if departure, _ := b.admit(now, size); departure.Sub(now) != transmission {
		t.Errorf("after an idle time, a packet leaves after %s", departure.Sub(now))
	}
}
