package raftfsm

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A restarted member is asked for its vote on a new connection, although raft still keeps
// connections to its earlier process.
func TestRestartedMemberIsAskedForItsVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		mustPut(t, leader, "before")
		c.awaitQuiet(leader)
		restarted := (at + 1) % 3
		if _, err := leader.TransferLeadership(within(t, time.Minute), c.servers[(at+2)%3].ID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		c.stop(restarted)
		c.start(restarted)
		time.Sleep(time.Second)
		to := c.servers[restarted]
		err := leader.group.trans.RequestPreVote(raft.ServerID(to.ID), raft.ServerAddress(to.RaftAddr),
			&raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raftProtocolVersion, ID: []byte(leader.cfg.MemberID)}}, &raft.RequestPreVoteResponse{})
		if err != nil {
			t.Errorf("the member was not asked: %v", err)
		}
	})
}
