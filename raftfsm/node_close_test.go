package raftfsm

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// A member that resigns knows its successor, and follows it.
func TestResignWaitsForTheSuccessor(t *testing.T) { synctest.Test(t, testResignWaitsForTheSuccessor) }

func testResignWaitsForTheSuccessor(t *testing.T) {
	c := newCluster(t, 3)
	i, old := c.leader()
	old.Resign(t.Context())
	record, ok := old.Leader()
	if !ok || record.GetId() == c.servers[i].ID || record.GetGrpcAddr() == "" {
		t.Fatalf("after it resigned, %s knows %v as the metasrv leader", c.servers[i].ID, record)
	}
	if term := old.fsm.Applied.Position().Term; term < old.group.raft.CurrentTerm() {
		t.Errorf("the successor of term %d has not taken over, the state is of term %d", old.group.raft.CurrentTerm(), term)
	}
}

// A member without other voters keeps the leadership. A follower has nothing to hand over.
func TestResignWithoutSuccessor(t *testing.T) { synctest.Test(t, testResignWithoutSuccessor) }

func testResignWithoutSuccessor(t *testing.T) {
	restartAsSingle := newCluster(t, 1)
	_, n := restartAsSingle.leader()
	n.Resign(t.Context())
	if n.group.raft.State() != raft.Leader {
		t.Errorf("the only member is %s after it resigned", n.group.raft.State())
	}
	c := newCluster(t, 2)
	i, leader := c.leader()
	c.nodes[1-i].Resign(t.Context())
	if leader.group.raft.State() != raft.Leader {
		t.Error("a follower resigned, and the metasrv leader leads no more")
	}
}
