package regionsim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// goOnFromUnseenImage cuts the power, and starts only n, on an image that nobody can recognize. It
// returns after 30 s of writes.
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
	suite.Simulation(t)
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
					c.awaitStatus(fmt.Sprintf("rollback folder, on node %d", r.newer.id))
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
			leader.change(func() { c.neverShrink = false })
			c.bringDown(followers[0])
			c.eventually("the follower is out of sync", func() bool { return !c.inSync(region, followers[0]) })
		})
		followers[0].start()
		c.awaitStatus("rollback folder")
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

// replaceAfterUnseenImage returns a region that went on from an image, and the stopped node whose
// replica has the later writes. A repair has replaced that replica.
func (c *scenario) replaceAfterUnseenImage(meanwhile func()) (region uint64, newer *datanode) {
	region = c.table("t", 1, 2)[0]
	leader, followers, _ := c.roles(region)
	spare := c.join()
	c.goOnFromUnseenImage(region, leader, meanwhile)
	spare.start()
	c.awaitReplicated([]uint64{region}, 2, followers[0].id)
	return region, followers[0]
}

// wantDropped starts n, which must soon drop its replica, and have the given number of rollbacks.
func (c *scenario) wantDropped(region uint64, n *datanode, rollbacks int) {
	n.start()
	c.within(3*lease, "the replica is dropped", func() bool { return !n.has(region) })
	if got := len(n.backup().rollbacks); got != rollbacks {
		c.t.Errorf("node %d has %d rollbacks, want %d", n.id, got, rollbacks)
	}
}

func TestReplacedReplicaDoesNotWaitForALongerLog(t *testing.T) {
	runScenario(t, 2, repairing, func(_ *testing.T, c *scenario) {
		region, newer := c.replaceAfterUnseenImage(func() { time.Sleep(2 * time.Minute) })
		c.wantDropped(region, newer, 1)
	})
}

func TestTruncatedWritesAreNotSaved(t *testing.T) {
	runScenario(t, 2, repairing, func(t *testing.T, c *scenario) {
		region, newer := c.replaceAfterUnseenImage(func() {})
		if err := c.truncateFor("t", 30*time.Second); err != nil {
			t.Fatal(err)
		}
		c.wantDropped(region, newer, 0)
	})
}

// Neither the backup nor a running datanode has the fork of the region.
func TestWritesAreSavedAfterASplitAndARestore(t *testing.T) {
	runScenario(t, 2, repairing, func(_ *testing.T, c *scenario) {
		var backup *machine.View
		region, newer := c.replaceAfterUnseenImage(func() { backup = c.backUp() })
		c.run(split(region))
		time.Sleep(3 * lease)
		c.restoreFrom(backup)
		newer.start()
		time.Sleep(3 * lease)
		c.confirm(false)
		c.wantDropped(region, newer, 1)
	})
}

// A follower that never restarted joins a leader on an image, and takes over before the fork.
func TestFollowerOfAnUnverifiedLeaderForks(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		newer, paused := followers[0], followers[1]
		leader.change(func() { c.neverShrink = false })
		paused.sleep()
		time.Sleep(100 * time.Millisecond)
		old := leader.backup()
		old.replicas[region].log = paused.backup().replicas[region].log
		time.Sleep(4 * time.Second)
		c.deleteWatermarks(leader)
		resume := c.stopMetasrv()
		c.stopOnImages(tableOf(region), map[*datanode]*disk{leader: old, newer: newer.backup()})
		resume()
		paused.wake()
		leader.start()
		c.eventually("the follower joins", func() bool { return c.inSync(region, paused) })
		leader.kill()
		time.Sleep(40 * time.Second)
		newer.start()
		c.awaitStatus("rollback folder")
	})
}

func TestMergedForksSpareEarlierWrites(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		leader.change(func() { c.neverShrink = false })
		for _, restarts := range []int{1, 10} {
			c.bringDown(followers[0])
			for range restarts {
				leader.kill()
				leader.start()
				time.Sleep(3 * time.Second)
			}
			followers[0].start()
			c.awaitReplicated([]uint64{region}, 2, 0)
			time.Sleep(10 * time.Second)
		}
		if len(followers[0].backup().rollbacks) > 0 {
			t.Error("the follower has saved writes that its region has")
		}
	})
}

func TestRollbackFoldersBlockADrainAndARemoval(t *testing.T) {
	runScenario(t, 2, repairing, func(_ *testing.T, c *scenario) {
		region, newer := c.replaceAfterUnseenImage(func() {})
		c.wantDropped(region, newer, 1)
		c.awaitStatus("rollback folder")
		c.wantRefused(removeNode(newer.id, true, false), lastReplica)
		id := c.start(drain(newer.id))
		c.awaitBlocked(id, "rollback folders")
		c.wantEndState(id, done)
		if time.Now().Before(newer.disk.archivedAt) {
			c.t.Error("the drain has ended while the node had its folder")
		}
		c.run(removeNode(newer.id, false, false))
	})
}

// stopOnImagesFromAMove moves a replica, and stops all nodes on images from the middle of the move,
// which nobody can recognize. Only the source has the last second of writes. A replica that doesn't
// report keeps the low watermark below all images.
func (c *scenario) stopOnImagesFromAMove(region uint64, source, mute *datanode) (others []*datanode) {
	target := c.join()
	mute.change(func() { mute.collectFails = true })
	id, resume := c.stopAfter(metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP, migrate(region, source.id, target.id))
	c.eventually("the target is in sync", func() bool { return c.inSync(region, target) })
	images := c.images()
	time.Sleep(time.Second)
	images[source] = source.backup()
	resume()
	c.wantEndState(id, done)

	c.deleteWatermarks(c.nodes...)
	defer c.stopMetasrv()()
	stopped := c.stopOnImages(tableOf(region), images)
	mute.change(func() { mute.collectFails = false })
	return slices.DeleteFunc(stopped, func(n *datanode) bool { return n == source })
}

// The remaining replicas agree with each other, but their leader can't compare the removed one.
func TestWritesOnTheSourceOfAMoveAreSaved(t *testing.T) {
	for i, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
				region := c.table("t", 1, 3)[0]
				leader, followers, _ := c.roles(region)
				source := []*datanode{leader, followers[0]}[i]
				for _, n := range c.stopOnImagesFromAMove(region, source, followers[1]) {
					n.start()
				}
				time.Sleep(20 * time.Second)
				c.wantDropped(region, source, 1)
			})
		})
	}
}

func TestWaitingDropLearnsOfALaterFork(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		_, followers, _ := c.roles(region)
		source := followers[0]
		others := c.stopOnImagesFromAMove(region, source, followers[1])
		source.start()
		c.awaitStatus(fmt.Sprintf("node %d keeps a replaced replica", source.id))
		for _, n := range others {
			n.start()
		}
		c.eventually("the source is dropped", func() bool { return !source.has(region) })
		c.awaitStatus("rollback folder", fmt.Sprintf("node %d", source.id))
	})
}

// stopBeforeTheFork is like stopOnImagesFromAMove. But then each remaining node runs alone until it
// has stored the configuration without the source.
func (c *scenario) stopBeforeTheFork(region uint64) (source *datanode, others []*datanode) {
	leader, followers, _ := c.roles(region)
	others = c.stopOnImagesFromAMove(region, followers[0], followers[1])
	for _, n := range others {
		before := n.backup().replicas[region].conf
		n.start()
		c.eventually("the node stores the configuration", func() bool { return n.backup().replicas[region].conf > before })
		n.kill()
	}
	if c.hasForks(region) || c.leaderOf(region) != leader {
		c.t.Fatal("the region has gone on before the second start")
	}
	return followers[0], others
}

func TestNeedForAForkOutlastsARestart(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		source, others := c.stopBeforeTheFork(region)
		for _, n := range others {
			n.start()
		}
		time.Sleep(20 * time.Second)
		c.wantDropped(region, source, 1)
	})
}

func TestNeedForAForkOutlastsARestore(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		source, others := c.stopBeforeTheFork(region)
		c.restore(c.backUp(), time.Second)
		for _, n := range others {
			n.start()
		}
		c.awaitLeases(region)
		time.Sleep(20 * time.Second)
		c.confirm(false)
		c.wantDropped(region, source, 1)
		for _, fork := range c.leaderOf(region).backup().replicas[region].config.GetForks() {
			if fork.GetLeaderEpoch() == 0 {
				t.Error("the restore has adopted the marker of a datanode")
			}
		}
	})
}
