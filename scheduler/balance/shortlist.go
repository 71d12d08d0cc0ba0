package balance

import (
	"cmp"
	"math"
	"slices"
)

// shortlist collects the top maxCandidates changes per node, by gain. It trims itself as it grows,
// to bound its memory.
type shortlist[T any] struct {
	changes []shortlistEntry[T]
	// minGain is, for each node, the gain that a change must exceed to enter the list.
	minGain []float32
	// kept is the number of changes after the last trim.
	kept int
}

type shortlistEntry[T any] struct {
	node   int
	gain   float32
	change *T
}

func newShortlist[T any](nodes int) *shortlist[T] {
	s := &shortlist[T]{minGain: make([]float32, nodes)}
	for i := range s.minGain {
		s.minGain[i] = -math.MaxFloat32
	}
	return s
}

// wouldAccept reports whether gain is high enough to enter the shortlist of the given node.
func (s *shortlist[T]) wouldAccept(node int, gain float32) bool { return gain > s.minGain[node] }

func (s *shortlist[T]) add(node int, gain float32, change *T) {
	s.changes = append(s.changes, shortlistEntry[T]{node, gain, change})
	if len(s.changes) >= 2*max(s.kept, 2*hotAndColdNodeLimit*maxCandidates) {
		s.trim()
	}
}

// trim sorts the changes by descending gain, and keeps at most maxCandidates per node.
func (s *shortlist[T]) trim() {
	slices.SortStableFunc(s.changes, func(a, b shortlistEntry[T]) int { return cmp.Compare(b.gain, a.gain) })
	chosen := make([]int, len(s.minGain))
	s.changes = slices.DeleteFunc(s.changes, func(c shortlistEntry[T]) bool {
		if chosen[c.node]++; chosen[c.node] == maxCandidates {
			s.minGain[c.node] = c.gain
		}
		return chosen[c.node] > maxCandidates
	})
	s.kept = len(s.changes)
}

// best returns the top maxCandidates changes of each node, sorted by descending gain.
func (s *shortlist[T]) best() []*T {
	s.trim()
	all := make([]*T, len(s.changes))
	for i, c := range s.changes {
		all[i] = c.change
	}
	return all
}
