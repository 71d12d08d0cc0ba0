package client

import (
	"fmt"
	"slices"
	"testing"

	"github.com/metasrv/metasrv"
)

func TestReadPolicy(t *testing.T) {
	near := func(nodes ...metasrv.NodeID) func(metasrv.NodeID) bool {
		return func(n metasrv.NodeID) bool { return slices.Contains(nodes, n) }
	}
	for _, c := range []struct {
		policy ReadPolicy
		leader metasrv.NodeID
		want   string // the orders of successive reads
	}{
		{ReadPolicy{}, 1, "2341 3421 4231 2341 "},
		{ReadPolicy{Near: near()}, 1, "2341 3421 4231 2341 "},
		{ReadPolicy{Near: near(1)}, 1, "1234 1342 1423 1234 "},
		{ReadPolicy{Near: near(1, 3, 4)}, 1, "3412 4312 3412 4312 "},
		{ReadPolicy{Preference: LeaderOnly, Near: near(2)}, 1, "1 1 1 1 "},
		{ReadPolicy{Preference: LeaderOnly}, 0, "    "},
	} {
		route := &TableRoute{Regions: []Region{{
			Leader: Endpoint{NodeID: c.leader}, Followers: []Endpoint{{NodeID: 2}, {NodeID: 3}, {NodeID: 4}},
		}}}
		var got []byte
		for range 4 {
			for _, e := range c.policy.Plan(route, nil)[0].Endpoints {
				got = fmt.Append(got, e.NodeID)
			}
			got = append(got, ' ')
		}
		if string(got) != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
