package scheduler

import (
	"errors"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestAdd(t *testing.T) {
	node := func(id metasrv.NodeID, zone string, replicas int) NodeLoad {
		return NodeLoad{ID: id, Incarnation: 1, State: metasrvpb.NodeState_NODE_STATE_LIVE, Zone: zone, Replicas: replicas}
	}
	ids := func(list ...metasrv.NodeID) []metasrv.NodeID { return list }
	drained := node(4, "b", 0)
	drained.Draining = true
	nodes := []NodeLoad{node(1, "a", 5), node(2, "a", 5), node(3, "b", 9), drained, node(5, "a", 3)}
	for _, test := range []struct {
		name string
		a    AddReplicaRequest
		want metasrv.NodeID
	}{
		{"another zone", AddReplicaRequest{Have: ids(1)}, 3},
		{"the least in the only zone left", AddReplicaRequest{Have: ids(1, 3)}, 5},
		{"the zone of the one that leaves is free", AddReplicaRequest{Have: ids(1, 3), Leaves: 3}, 5},
		{"so it is where the other leaves", AddReplicaRequest{Have: ids(1, 2), Leaves: 2}, 3},
		{"the spread of the table counts", AddReplicaRequest{Have: ids(3), Table: map[metasrv.NodeID]int{5: 9, 1: 9}}, 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got, err := (Policy{}).Add(nodes, test.a); err != nil || got.Node != test.want {
				t.Errorf("chose %d, %v; want %d", got.Node, err, test.want)
			}
		})
	}
	unable := func(id metasrv.NodeID, zone string, retry bool) NodeLoad {
		n := node(id, zone, 0)
		n.Unable, n.Retry = true, retry
		return n
	}
	for _, test := range []struct {
		name  string
		nodes []NodeLoad
		busy  []metasrv.NodeID
		want  metasrv.NodeID
	}{
		{"an unable node is the last resort", []NodeLoad{node(1, "a", 0), node(2, "a", 9), unable(3, "b", true)}, nil, 2},
		{"no other node is left", []NodeLoad{node(1, "a", 0), unable(3, "b", true)}, nil, 3},
		{"it failed just now", []NodeLoad{node(1, "a", 0), unable(3, "b", false), unable(4, "a", true)}, nil, 4},
		{"the zone counts", []NodeLoad{node(1, "a", 0), unable(3, "a", true), unable(4, "b", true)}, nil, 4},
		{"the other node will soon have time", []NodeLoad{node(1, "a", 0), node(2, "a", 0), unable(3, "b", true)}, ids(2), 0},
		{"it is busy", []NodeLoad{node(1, "a", 0), unable(3, "b", true)}, ids(3), 0},
		{"all failed just now", []NodeLoad{node(1, "a", 0), unable(3, "b", false)}, nil, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			got, err := (Policy{}).Add(test.nodes, AddReplicaRequest{Have: ids(1), Busy: test.busy})
			if got.Node != test.want || errors.Is(err, metasrv.ErrTooFewDatanodes) != (test.want == 0) {
				t.Errorf("chose %d, %v; want %d", got.Node, err, test.want)
			}
		})
	}
	for _, test := range []struct {
		name  string
		nodes []NodeLoad
		have  []metasrv.NodeID
		says  string
	}{
		{"only a drained node is left", nodes, ids(1, 2, 3, 5),
			"beside those that have one (node 1, node 2, node 3, node 5). Other datanodes: 1 drained, or being drained"},
		{"all have one", nodes[:2], ids(1, 2), "(node 1, node 2): there is no other datanode"},
	} {
		_, err := (Policy{}).Add(test.nodes, AddReplicaRequest{Have: test.have})
		if !errors.Is(err, metasrv.ErrTooFewDatanodes) || !strings.Contains(err.Error(), test.says) {
			t.Errorf("%s: %v, want %q", test.name, err, test.says)
		}
	}
}
