package failover

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// Two nodes lose power, and only the follower's node comes back. While the lease of the dead leader
// runs, the leader seems to serve. The follower is missing, because its node has not opened it yet.
// It has all rows, so it must stay in sync.
func TestFollowerStaysInSyncUnlessItsLeaderIsHeardLater(t *testing.T) {
	start(t, 2, func(t *testing.T, c *cluster) {
		id := c.CreateTable("t", 1, 1, 2)
		c.beat(3*time.Second, 1, 2)
		shrinks := func() bool {
			t.Helper()
			p, err := c.f.newPlanner(t.Context(), c.View(), time.Now())
			if err != nil {
				t.Fatal(err)
			}
			return p.planMissingFollowerRemoval(c.region(id)) != nil
		}
		c.nodes[1].SendHeartbeat()
		c.nodes[2].OmittedReplicas[metasrv.ReplicaID(observed.ReplicaOn(c.region(id), 2).GetReplicaId())] = true
		c.beat(3*time.Second, 2)
		c.nodes[2].SendHeartbeat()
		if shrinks() {
			t.Error("the follower leaves the in-sync set of a leader that has not been heard since")
		}
		c.nodes[1].SendHeartbeat()
		if time.Sleep(time.Millisecond); !shrinks() {
			t.Error("the leader is alive, and its writes wait for a follower that is missing")
		}
	})
}
