package balance

import "testing"

// Each trim sorts the list, and allocates once.
func TestLongShortlistIsRarelyTrimmed(t *testing.T) {
	var best []*int
	ranks := make([]int, 2*maxFocusNodes*maxCandidates)
	allocations := testing.AllocsPerRun(1, func() {
		s := newShortlist[int](maxFocusNodes)
		for i := range ranks {
			ranks[i] = len(ranks) - 1 - i
			s.add(i%maxFocusNodes, float32(i), &ranks[i])
		}
		best = s.best()
	})
	if allocations > 100 || len(best) != len(ranks)/2 {
		t.Fatalf("%g allocations for a list of %d changes", allocations, len(best))
	}
	for i, rank := range best {
		if *rank != i {
			t.Fatalf("position %d has the change of rank %d", i, *rank)
		}
	}
}
