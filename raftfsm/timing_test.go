package raftfsm

import (
	"testing"
	"testing/synctest"
	"time"
)

// Members that are far apart or busy need more time before they elect another metasrv leader.
func TestLongerElectionTimeoutKeepsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(c *cluster) { c.timing = c.timing.WithElection(3 * time.Second) })
		at, leader := c.leader()
		before, _ := leader.Leadership()
		c.net.Cut(c.servers[at].RaftAddr)
		time.Sleep(2 * DefaultTiming().Heartbeat)
		c.net.Heal(c.servers[at].RaftAddr)
		if _, err := put(within(t, 30*time.Second), leader, "x", "1"); err != nil {
			t.Fatal(err)
		}
		if after, leads := leader.Leadership(); !leads || after.Term != before.Term {
			t.Errorf("the leadership was of term %d, and is of term %d (leads: %t)", before.Term, after.Term, leads)
		}
	})
}
