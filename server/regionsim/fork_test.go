package regionsim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// goOnFromUnseenImage cuts the power, and starts only n, on an image that nobody can recognize. It
// returns when the region's log is longer than before.
func (c *scenario) goOnFromUnseenImage(region uint64, n *datanode, meanwhile func()) {
	old := n.backup()
	meanwhile()
	time.Sleep(time.Second)
	images := c.images()
	images[n] = old
	c.deleteWatermarks(n)
	resume := c.stopMetasrv()
	c.stopOnImages(tableOf(region), images)
	n.change(func() { c.neverShrink = false })
	resume()
	n.start()
	c.awaitLeases(region)
	time.Sleep(30 * time.Second)
}

// wantSameLogs checks that the replicas of a region differ only in their lengths.
func (c *scenario) wantSameLogs(region uint64, a, b *datanode) {
	x, y := a.backup().replicas[region].log, b.backup().replicas[region].log
	if n := min(len(x), len(y)); !slices.Equal(x[:n], y[:n]) {
		c.t.Errorf("nodes %d and %d have different writes at the same positions", a.id, b.id)
	}
}

// The check of deleted rows shows that the saved writes are complete.
func TestWritesAfterAnUnseenImageAreSaved(t *testing.T) {
	type roles struct {
		region       uint64
		image, newer *datanode
		backup       *machine.View
	}
	for name, test := range map[string]struct {
		timeouts timeouts
		then     func(*scenario, roles)
	}{
		"it follows again": {noRepairs, func(*scenario, roles) {}},
		"after many restarts": {noRepairs, func(c *scenario, r roles) {
			for range 10 {
				r.image.kill()
				r.image.start()
				time.Sleep(3 * time.Second)
			}
		}},
		"after a restore": {noRepairs, func(c *scenario, r roles) {
			c.restoreFrom(r.backup)
			c.awaitLeases(r.region)
		}},
		"it was replaced": {repairing, func(c *scenario, r roles) {
			c.join()
			c.awaitReplicated([]uint64{r.region}, 2, r.newer.id)
		}},
		"its region was split": {repairing, func(c *scenario, r roles) {
			c.join()
			c.awaitReplicated([]uint64{r.region}, 2, r.newer.id)
			c.run(split(r.region))
		}},
	} {
		for i, role := range []string{"leader", "follower"} {
			t.Run(name+", image of the "+role, func(t *testing.T) {
				runScenario(t, 2, test.timeouts, func(_ *testing.T, c *scenario) {
					region := c.table("t", 1, 2)[0]
					leader, followers, _ := c.roles(region)
					nodes := []*datanode{leader, followers[0]}
					r := roles{region, nodes[i], nodes[1-i], c.backUp()}
					c.goOnFromUnseenImage(region, r.image, func() {})
					test.then(c, r)
					r.newer.start()
					c.awaitStatus(fmt.Sprintf("node %d has saved writes", r.newer.id))
					c.eventually("the replica is dropped, or in sync", func() bool { return !r.newer.has(region) || c.inSync(region, r.newer) })
					if r.newer.has(region) {
						c.wantSameLogs(region, r.image, r.newer)
					}
				})
			})
		}
	}
}

func TestWritesOfAnOutOfSyncReplicaAreSaved(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		c.goOnFromUnseenImage(region, leader, func() {
			time.Sleep(time.Second)
			c.bringDown(followers[0])
		})
		followers[0].start()
		c.awaitStatus("has saved writes")
		c.awaitReplicated([]uint64{region}, 2, 0)
		c.wantSameLogs(region, leader, followers[0])
		c.requestDeletion(tableOf(region), time.Hour)
		c.dropTable("t")
		c.eventually("the forks end with the table", func() bool { return !c.hasForks(region) })
	})
}

func (c *scenario) hasForks(region uint64) bool {
	_, ok := c.quorum.View().Get(state.IDKey("forks/", region))
	return ok
}

// A fork costs an epoch, and may leave a notice for an operator.
func TestRestartsAndFailoversNeedNoFork(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		c.cutPower()
		for _, n := range c.nodes {
			n.start()
		}
		for range 3 {
			c.awaitWrites(region)
			c.awaitReplicated([]uint64{region}, 3, 0)
			leader := c.leaderOf(region)
			leader.kill()
			c.awaitFailover(leader, region)
			leader.start()
		}
		if c.hasForks(region) {
			t.Error("the region has a fork")
		}
	})
}

func TestRestartedLeaderGoesOnAloneBelowVersion5(t *testing.T) {
	for _, problem := range problemsOf(t, &schedule{latency: time.Millisecond, timeouts: noRepairs, version: 4}, 2, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader := c.leaderOf(region)
		for range 2 { // with and without a change of the in-sync set
			c.cutPower()
			leader.start()
			c.awaitWrites(region)
		}
	}) {
		t.Error(problem)
	}
}
