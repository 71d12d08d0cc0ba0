package heap

import (
	"math"
	"testing"
)

func TestUsableBytes(t *testing.T) {
	for name, c := range map[string]struct{ goLimit, hard, want uint64 }{
		"container":                   {900, 1000, 900},
		"machine":                     {math.MaxInt64, 1000, 500},
		"GOMEMLIMIT above the memory": {2000, 1000, 500},
		"unknown memory":              {300, math.MaxInt64, 300},
	} {
		if got, isEstimate := usableBytes(c.goLimit, c.hard); got != c.want || isEstimate != (c.want != c.goLimit) {
			t.Errorf("%s: %d bytes are usable (an estimate: %t), want %d", name, got, isEstimate, c.want)
		}
	}
}
