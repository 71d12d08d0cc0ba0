package regionsim

import (
	"slices"
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var lastReplica = precondition("LAST_REPLICA")

// keepsLastCopy checks that no request removes the replica of a region on a node, unless it accepts
// data loss. The region belongs to table t, and has no leader.
func (c *scenario) keepsLastCopy(region uint64, n *datanode) {
	c.t.Helper()
	c.awaitProblem("doesn't have the region leader")
	c.wantRefused(removeNode(n.id, true, false), lastReplica)
	c.wantRefused(remove(region, n.id), lastReplica)
	fewer := c.start(setReplicas("t", 1))
	c.eventually("fewer replicas wait for a region leader", func() bool {
		return slices.ContainsFunc(c.parts(fewer), func(p *metasrvpb.Procedure) bool {
			return strings.Contains(p.GetWaitingFor(), "the region to have a leader")
		})
	})
	time.Sleep(3 * lease)
	if !c.inSync(region, n) {
		c.t.Errorf("the last copy of all rows is given up; problems: %s", c.regionProblems())
	}
}

// The node of the region leader is live but has lost the region. The node of the follower is down
// with an intact disk. Only a request that accepts data loss may remove the follower, even after a
// long time.
func TestLastCopyIsKept(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		leader.lose(region)
		c.bringDown(followers[0])
		c.keepsLastCopy(region, followers[0])
	})
}

// The only replica with all rows is on an earlier disk of its node. Changes of the region must keep
// the replica, because the disk may come back. Only a request that accepts data loss may remove it.
func TestLastCopyOnAnEarlierDiskIsKept(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		n := followers[0]
		n.kill()
		leader.lose(region)
		c.awaitProblem("region leader")
		own := n.mount(newDisk("an empty folder"))
		c.eventually("the follower is lost", func() bool { return slices.ContainsFunc(c.region(region).GetReplicas(), (*metasrvpb.Replica).GetLost) })
		c.bringDown(n)
		c.keepsLastCopy(region, n)
		n.mount(own)
		c.awaitLeases(region)
		if now := c.leaderOf(region); now != n {
			t.Errorf("node %d leads, only node %d has all rows", now.id, n.id)
		}
	})
}

// The leases of the region leader have ended, but its node does not count as down yet. The node of
// the follower is down, and may have the only copy.
func TestForcedRemovalWaitsForARegionLeader(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		c.bringDown(followers[0])
		leader.kill()
		time.Sleep(2 * lease)
		c.start(removeNode(followers[0].id, true, false))
		time.Sleep(lease)
		if !c.inSync(region, followers[0]) {
			t.Error("the only replica with all rows whose node may come back has left the region")
		}
	})
}

// Two nodes are down, and either may have the only copy of all rows. Replicas may be removed only
// if the request accepts data loss. The procedure must then record where the rows were.
func TestRemovalKeepsTheLastCopy(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("a", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		follower := followers[0]
		c.bringDown(leader, follower)
		c.wantRefused(removeNode(leader.id, true, false), lastReplica)
		c.wantRefused(removeNode(follower.id, true, false), lastReplica)
		c.wantRefused(remove(region, follower.id), lastReplica)
		c.run(removeNode(follower.id, true, true))
		c.wantLayout(region, leader, follower)
	})
}

// A dead node can be drained only if other nodes have all its rows.
func TestDrainOfDeadNode(t *testing.T) {
	for replicas, want := range map[uint32]refusal{1: lastReplica, 2: {}} {
		runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
			dead := c.leaderOf(c.table("t", 1, replicas)[0])
			dead.kill()
			c.eventually("the node counts as silent", func() bool {
				return strings.Contains(c.wantRefused(removeNode(dead.id, false, false), notDrained), "has sent no heartbeats")
			})
			c.wantRefused(drain(dead.id), want)
		})
	}
}
