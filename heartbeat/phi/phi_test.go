package phi_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/heartbeat/phi"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
)

const minDeviation = 50 * time.Millisecond

// historyOf returns a history with these intervals, and the time of its last arrival.
func historyOf(intervals []time.Duration) (*phi.History, time.Time) {
	h, at := &phi.History{}, time.Unix(1000, 0)
	h.Arrive(at)
	for _, d := range intervals {
		at = at.Add(d)
		h.Arrive(at)
	}
	return h, at
}

func drawIntervals(t *rapid.T, minDeviation int) []time.Duration {
	ms := rapid.SliceOfN(rapid.IntRange(1, 5000), minDeviation, 100).Draw(t, "intervals in ms")
	list := make([]time.Duration, len(ms))
	for i, n := range ms {
		list[i] = time.Duration(n) * time.Millisecond
	}
	return list
}

// Phi is bounded, never falls during a silence, and finally exceeds every threshold.
func TestSuspicionGrowsWithSilence(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		h, end := historyOf(drawIntervals(t, 16))
		before := 0.0
		for silence := time.Duration(0); silence < time.Hour; silence += silence/4 + 10*time.Millisecond {
			p, known := h.Phi(end.Add(silence), minDeviation)
			if !known || p < before || p > 100 {
				t.Fatalf("after %s: %g, %t, before that %g", silence, p, known, before)
			}
			before = p
		}
		if before < 8 {
			t.Fatalf("after an hour it is %g", before)
		}
	})
}

// After an arrival, phi is at most 0.302, which stands for a probability of 1/2.
func TestArrivalEndsSuspicion(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		intervals := drawIntervals(t, 16)
		h, end := historyOf(intervals)
		end = end.Add(time.Minute)
		h.Arrive(end)
		if p, known := h.Phi(end, minDeviation); !known || p > 0.302 { // -log10(1/2)
			t.Fatalf("at an arrival it is %g", p)
		}
	})
}

// The less regular the heartbeats are, the longer a silence must be to raise suspicion.
func TestIrregularityDelaysSuspicion(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		jitter := time.Duration(rapid.IntRange(200, 900).Draw(t, "jitter in ms")) * time.Millisecond
		var regular, irregular []time.Duration
		for i := range 64 {
			regular = append(regular, time.Second)
			irregular = append(irregular, time.Second+jitter*time.Duration(2*(i%2)-1))
		}
		a, endA := historyOf(regular)
		b, endB := historyOf(irregular)
		const silence = 1500 * time.Millisecond
		p, _ := a.Phi(endA.Add(silence), minDeviation)
		q, _ := b.Phi(endB.Add(silence), minDeviation)
		if q > p {
			t.Fatalf("regular beats: %g, irregular ones: %g", p, q)
		}
	})
}

func TestPhi(t *testing.T) {
	few := make([]time.Duration, 15)
	for i := range few {
		few[i] = time.Second
	}
	h, end := historyOf(few)
	if _, known := h.Phi(end.Add(time.Hour), minDeviation); known {
		t.Error("15 intervals are enough")
	}
	h.Arrive(end.Add(time.Second))
	end = end.Add(time.Second)
	h.Arrive(end.Add(-time.Second / 2)) // out of order, so it is ignored
	for silence, suspected := range map[time.Duration]bool{time.Second: false, 1200 * time.Millisecond: false, 1500 * time.Millisecond: true} {
		if p, known := h.Phi(end.Add(silence), minDeviation); !known || p >= 8 != suspected {
			t.Errorf("after %s: %g, %t", silence, p, known)
		}
	}
	h.Forget()
	if _, known := h.Phi(end.Add(time.Hour), minDeviation); known {
		t.Error("it has forgotten nothing")
	}
}
