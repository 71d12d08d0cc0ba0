package raftfsm

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The test fails if an update of raft moves its settings, or reads the leader lease only once.
func TestRaftUsesAChangedLeaderLease(t *testing.T) {
	if _, found := reflect.TypeFor[raft.ReloadableConfig]().FieldByName("LeaderLeaseTimeout"); found {
		t.Error("raft can reload the leader lease, so replace setTimeouts by reloadConfig")
	}
	synctest.Test(t, func(t *testing.T) {
		const lease = 2 * time.Second
		c := newCluster(t, 3)
		at, leader := c.leader()
		if err := leader.group.setTimeouts(lease, lease, lease); err != nil {
			t.Fatal(err)
		}
		leader.group.reloadConfig(func(*raft.ReloadableConfig) {}) // a reload must keep the lease
		c.net.Cut(c.servers[at].RaftAddr)
		time.Sleep(lease * 3 / 4)
		if leader.group.raft.State() != raft.Leader {
			t.Error("the leader has stepped down within its lease")
		}
		time.Sleep(lease / 2)
		if leader.group.raft.State() == raft.Leader {
			t.Error("the leader has outlasted its lease")
		}
	})
}
