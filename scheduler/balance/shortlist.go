package balance

import (
	"cmp"
	"math"
	"slices"
)

// shortlist collects the best changes of each node. It never keeps many more than it returns.
type shortlist[T any] struct {
	changes []candidate[T]
	// minGain is, for each node, the gain that a change must exceed to enter the list.
	minGain []float32
}

type candidate[T any] struct {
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

// admits reports whether a change of a node with this gain may be among the best.
func (s *shortlist[T]) admits(node int, gain float32) bool { return gain > s.minGain[node] }

func (s *shortlist[T]) add(node int, gain float32, change *T) {
	if s.changes = append(s.changes, candidate[T]{node, gain, change}); len(s.changes) >= 4*focusNodes*maxCandidates {
		s.trim()
	}
}

// trim keeps the best changes of each node, the best first.
func (s *shortlist[T]) trim() {
	slices.SortStableFunc(s.changes, func(a, b candidate[T]) int { return cmp.Compare(b.gain, a.gain) })
	chosen := make([]int, len(s.minGain))
	s.changes = slices.DeleteFunc(s.changes, func(c candidate[T]) bool {
		if chosen[c.node]++; chosen[c.node] == maxCandidates {
			s.minGain[c.node] = c.gain
		}
		return chosen[c.node] > maxCandidates
	})
}

// best returns the best changes of each node, the best first.
func (s *shortlist[T]) best() []*T {
	s.trim()
	all := make([]*T, len(s.changes))
	for i, c := range s.changes {
		all[i] = c.change
	}
	return all
}
