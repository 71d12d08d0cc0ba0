package moves

import "testing"

// Without progress, the expected time of the end must stay the same.
func TestForecast(t *testing.T) {
	f := etaEstimator{}
	for _, look := range []struct {
		why                  string
		done, left, age, end uint64
	}{
		{"nothing is done", 0, 10, 5_000, 0},
		{"half", 5, 5, 10_000, 10_000},
		{"time passes", 5, 5, 14_000, 6_000},
		{"there is more to do", 4, 8, 15_000, 5_000},
		{"it is late", 5, 5, 30_000, 0},
		{"it goes on", 8, 2, 40_000, 10_000},
	} {
		if got := f.timeLeft(1, 0, look.done, look.left, look.age, 0); got != look.end {
			t.Errorf("%s: the end is in %d ms, want %d", look.why, got, look.end)
		}
	}
	if got := f.timeLeft(1, 2, 1, 1, 1_000, 500); got != 1_500 {
		t.Errorf("the next step ends in %d ms, want 1500", got)
	}
}

func TestSplitHasNoExpectedEndAtFirst(t *testing.T) {
	f := etaEstimator{}
	if early, later := f.fillTimeLeft(1, 1, 99, 1000), f.fillTimeLeft(1, 1, 100, 1000); early != 0 || later != 9000 {
		t.Errorf("%d ms and %d ms are left, want 0 and 9000", early, later)
	}
}
