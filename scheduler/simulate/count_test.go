package simulate

import (
	"slices"
	"testing"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// All regions are on nodes 0 and 1. Only node 3 may take replicas, and only from node 1.
func TestCountKeepsZonesAndRules(t *testing.T) {
	s := constant(4, 10, slices.Repeat([][]int{{0, 1}}, 4)...)
	for i, zone := range []string{"a", "b", "c", "b"} {
		s.Nodes[i].Labels = &map[string]string{"zone": zone}
	}
	s.Rules = []Rule{
		{Name: "replicas", Forbid: map[string]string{"zone": "c"}},
		{Name: "leaders", Require: map[string]string{"zone": "a"}, Leaders: true},
	}
	log := Play(s, BalanceByCount).Log
	if len(log) != 2 || slices.ContainsFunc(log, func(e Entry) bool { return e.Op != balance.Move || e.From != 1 || e.To != 3 }) {
		t.Errorf("got %+v, want two moves from node 1 to node 3", log)
	}
}
