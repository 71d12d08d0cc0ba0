package datanode

import (
	"testing"
	"time"
)

func TestRoundTripFilter(t *testing.T) {
	var filter roundTripFilter
	now := time.Unix(1, 0)
	for i, step := range []struct{ pause, sample, want time.Duration }{
		{0, 9, 9},
		{time.Second, 1, 1},
		{time.Second, 30, 1},
		{roundTripWindow, 30, 1},
		{roundTripWindow, 40, 30},
		{time.Hour, 90, 40},
	} {
		now = now.Add(step.pause)
		if got := filter.add(step.sample, now); got != step.want {
			t.Errorf("step %d: got %d, want %d", i, got, step.want)
		}
	}
}
