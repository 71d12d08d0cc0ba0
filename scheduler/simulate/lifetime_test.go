package simulate

import (
	"slices"
	"testing"

	"github.com/metasrv/metasrv/scheduler/balance"
)

func TestTableExistsOnlyInItsLifetime(t *testing.T) {
	s := constant(2, 500, []int{0}, []int{0})
	s.Regions[1].Table, s.Regions[1].MB = 1, 1e6
	s.Lifetimes, s.CopyCost = []Lifetime{{Table: 1, At: hour, For: hour}}, 1
	moveBeforeDrop := script(Entry{At: 2*hour - 60, Op: balance.Move, Region: 1, From: 1, To: 0})
	r := Play(s, func(at int64, c *balance.Cluster) []balance.Decision {
		if known := c.Regions[1].History.HasObservations(); at == hour && known || at == hour+600 && !known {
			t.Errorf("at %d, the table has a history: %t", at, known)
		}
		return moveBeforeDrop(at, c)
	})
	for minute, want := range map[int][]float32{59: {0.5, 0}, 60: {0.5, 0.5}, 119: {0.5, 0.5}, 120: {0.5, 0}} {
		if got := r.Utilisation[minute]; !slices.Equal(got, want) {
			t.Errorf("minute %d: the nodes are at %v, want %v", minute, got, want)
		}
	}
	if r.Moves != 1 || r.LostRegions != 0 {
		t.Errorf("%d moves and %d lost regions, want 1 and 0", r.Moves, r.LostRegions)
	}
}

func TestNewTableWaitsForItsNodes(t *testing.T) {
	s := constant(2, 500, []int{0, 1})
	s.Lifetimes, s.Events = []Lifetime{{At: 120}}, []Event{{Kind: EventRestart, Node: 1, For: 300}}
	if u := Play(s, nil).Utilisation; u[4][0] != 0 || u[5][0] != 0.5 {
		t.Errorf("node 0 is at %g during the restart and at %g after it, want 0 and 0.5", u[4][0], u[5][0])
	}
}
