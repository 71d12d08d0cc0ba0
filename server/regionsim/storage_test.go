package regionsim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Rule 21: a replica that its node doesn't have must leave the in-sync set, and must not lead.
func TestAbsentReplicas(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		followers[0].lose(region)
		c.eventually("the follower leaves the in-sync set", func() bool { return !c.inSync(region, followers[0]) })
		c.awaitLeases(region)
		if now := c.leaderOf(region); now != leader {
			t.Errorf("node %d leads, before node %d did", now.id, leader.id)
		}
		c.awaitProblem("is not in sync")

		leased := leader.leaseEnd()
		leader.lose(region)
		c.awaitFailover(leader, region)
		if early := time.Until(leased); early > 0 {
			t.Errorf("another node leads %s before the lease of the old leader ended", early)
		}
		c.awaitLeases(region)
		c.eventually("the replica that led leaves the in-sync set", func() bool { return !c.inSync(region, leader) })

		last := followers[1]
		last.lose(region)
		c.awaitProblem("has not opened the region leader")
		time.Sleep(2 * lease)
		if c.leaderOf(region) != last || !c.inSync(region, last) {
			t.Error("the last replica that was in sync was given up")
		}
	})
}

// A node comes back with an empty disk. Its earlier replicas must not lead, and no write may wait
// for them.
func TestOtherStorage(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 3, 3)[0]
		leader, followers, _ := c.roles(region)
		followers[0].mount(newDisk("new"))
		c.eventually("the lost follower leaves the in-sync set", func() bool { return !c.inSync(region, followers[0]) })
		leader.mount(newDisk("new"))
		c.awaitFailover(leader, region)
		c.awaitWrites(region)
		if c.inSync(region, leader) {
			t.Error("the lost replica is still in sync")
		}
	})
}

// setBack restarts a node on an older copy of its disk, after metasrv has heard of later writes. It
// returns the current disk. The node is cut off from its followers, so only metasrv can notice.
func (c *scenario) setBack(n *datanode) (current *disk) {
	old := n.backup()
	time.Sleep(2 * interval)
	n.isolate()
	return n.mount(old)
}

// Rule 21: a leader must stop leading if its disk was set back to an earlier copy. If it is the
// only replica, the region must be listed as a problem.
func TestDisksThatAreSetBack(t *testing.T) {
	t.Run("three replicas", func(t *testing.T) {
		runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
			region := c.table("t", 1, 3)[0]
			leader := c.leaderOf(region)
			c.setBack(leader)
			c.awaitFailover(leader, region)
			c.awaitLeases(region)
			if c.inSync(region, leader) {
				t.Error("the replica that was set back is in sync")
			}
		})
	})
	t.Run("one replica", func(t *testing.T) {
		runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
			region := c.table("t", 1, 1)[0]
			last := c.leaderOf(region)
			c.setBack(last)
			c.awaitProblem("its disk was set back to an earlier state")
			time.Sleep(2 * lease)
			if c.leaderOf(region) != last || !c.inSync(region, last) {
				t.Error("the last replica was given up")
			}
		})
	})
}

// Rule 21: a node starts on an empty folder, and then on a disk that was set back. metasrv must
// still detect that the disk was set back.
func TestSetBackDiskIsFoundAfterAnEmptyFolder(t *testing.T) {
	runScenario(t, 1, neverDown, func(_ *testing.T, c *scenario) {
		regions, n := c.table("t", 3, 1), c.node(1)
		old := n.backup()
		time.Sleep(2 * interval)
		current := n.mount(newDisk("an empty folder"))
		c.awaitProblem("came back with other storage")
		n.mount(old)
		c.awaitProblem("its disk was set back to an earlier state")
		n.mount(current)
		c.awaitLeases(regions...)
	})
}

// The disk of a datanode is not mounted, so the datanode first starts on an empty folder. Later it
// starts on its disk again. It has the only replica with all rows, so the region must be served
// again.
func TestRegionIsServedWhenItsDiskIsBack(t *testing.T) {
	for name, replicas := range map[string]uint32{"one replica": 1, "the other replica is not in sync": 2} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
				region := c.table("t", 1, replicas)[0]
				n, followers, _ := c.roles(region)
				for _, f := range followers {
					f.kill()
					c.fallBehind(region, f)
				}
				for range 3 {
					own := n.mount(newDisk("an empty folder"))
					c.awaitProblem(fmt.Sprintf("start node %d with storage %s again", n.id, own.storage))
					n.mount(own)
					c.awaitLeases(region)
				}
				if now := c.leaderOf(region); now != n {
					t.Errorf("node %d leads, only node %d has all rows", now.id, n.id)
				}
			})
		})
	}
}

// A node must show its earlier storages, and how many replicas are on them.
func TestNodeShowsItsStorages(t *testing.T) {
	runScenario(t, 1, neverDown, func(t *testing.T, c *scenario) {
		n, second := c.node(1), newDisk("second")
		first := n.mount(second)
		c.awaitRegistered(n)
		c.table("t", 3, 1)
		for i, step := range []struct {
			mount   *disk
			earlier []string
			lost    bool
		}{
			{first, []string{"second"}, true},
			{second, []string{first.storage}, false},
			{newDisk("third"), []string{first.storage, "second"}, true},
			{second, []string{first.storage, "third"}, false},
		} {
			n.mount(step.mount)
			c.awaitRegistered(n)
			if s := c.status(n); !slices.Equal(s.GetEarlierStorageUuids(), step.earlier) || (s.GetLostReplicas() > 0) != step.lost {
				t.Errorf("step %d: earlier storages %q, %d replicas are lost", i, s.GetEarlierStorageUuids(), s.GetLostReplicas())
			}
		}
	})
}

// If a table allows data loss, it must wait for a missing disk as long as for a silent node.
func TestUncleanFailoverWaitsForTheDisk(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2, unclean)[0]
		leader, followers, _ := c.roles(region)
		c.fallBehind(region, followers[0])
		c.acceptLoss(region)
		began := time.Now()
		leader.mount(newDisk("an empty folder"))
		c.awaitFailover(leader, region)
		if took := time.Since(began); took < noRepairs.downAfter {
			t.Errorf("the follower, which lacks rows, leads %s after the start on an empty folder", took)
		}
		c.awaitLeases(region)
	})
}

// Two nodes lose power, and the node of the region leader stays down. The follower has every
// acknowledged row, but needs several leases to open the region. Then it must lead. A table that
// allows a leader without all rows must wait for it too.
func TestSlowlyOpenedFollowerLeads(t *testing.T) {
	for name, change := range map[string][]func(*metasrvpb.CreateRequest){"clean": nil, "unclean": {unclean}} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
				region := c.table("t", 1, 2, change...)[0]
				leader, followers, _ := c.roles(region)
				leader.kill()
				open := followers[0].restartClosed()
				c.awaitRegistered(followers[0])
				c.eventually("the region has a problem", func() bool { return c.regionProblems() != "" })
				time.Sleep(3 * lease)
				if !c.inSync(region, followers[0]) {
					t.Errorf("the only complete replica has left the in-sync set: %s", c.regionProblems())
				}
				open()
				c.eventually("the follower leads", func() bool { return followers[0].hasLease(region) })
			})
		})
	}
}

// repairingLate rebuilds no silent or missing replica within a scenario.
var repairingLate = timeouts{defaults.suspectAfter, defaults.downAfter, time.Hour}

// wantRebuild damages a replica, and checks that it is named, and replaced within the limit.
func (c *scenario) wantRebuild(region uint64, n *datanode, limit time.Duration) {
	c.t.Helper()
	old, began := n.replicaID(region), time.Now()
	n.damage(region)
	c.awaitProblem(fmt.Sprintf("on node %d is damaged (wrong checksum)", n.id))
	c.within(limit, "the replica is rebuilt", func() bool { return n.replicaID(region) != old && len(c.layout(region).inSync) == 3 })
	c.t.Logf("rebuilt after %s", time.Since(began))
	c.awaitWrites(region)
}

func TestDamagedReplicaIsRebuiltAtOnce(t *testing.T) {
	for _, nodes := range []int{3, 4} {
		// The region leader doesn't shrink its in-sync set, as in an idle region.
		runScenario(t, nodes, repairingLate, func(_ *testing.T, c *scenario) {
			region := c.table("t", 1, 3)[0]
			leader, followers, _ := c.roles(region)
			c.wantRebuild(region, followers[0], 10*time.Second)
			c.wantRebuild(region, leader, 12*time.Second)
			c.awaitCleanStatus()
		})
	}
}

func TestLeaderIsDamagedWhileItFillsALearner(t *testing.T) {
	runShrinking(t, 3, repairingLate, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		time.Sleep(2 * stalledAt * writePause)
		n := followers[0]
		n.change(func() { n.stalled = true })
		n.mount(newDisk("new"))
		c.eventually("the learner exists", func() bool { return n.has(region) })
		time.AfterFunc(time.Second, func() { n.change(func() { n.stalled = false }) })
		c.wantRebuild(region, leader, 15*time.Second)
	})
}

func TestDamagedLastCopiesAreKept(t *testing.T) {
	runShrinking(t, 4, repairing, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		c.fallBehind(region, followers[1])
		leader.damage(region)
		followers[0].damage(region)
		c.start(drain(leader.id))
		time.Sleep(2 * time.Minute)
		c.awaitStatus("no intact replica is known to have all rows: wrong checksum", "restart node", "metactl region recover")
		if !leader.has(region) || !followers[0].has(region) {
			t.Fatal("a last copy was deleted")
		}
		followers[0].kill()
		followers[0].start()
		followers[1].change(func() { followers[1].stalled = false })
		c.awaitReplicated([]uint64{region}, 3, leader.id)
	})
}

func TestAdviceForDamageWithoutRepairs(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		c.node(1).damage(region)
		c.awaitStatus("region 1024/0 on node 1 is damaged: wrong checksum", "remove-replica 1024/0 --node 1", "add-replica 1024/0")
		c.run(remove(region, 1))
		c.run(add(region, 0))
		c.awaitCleanStatus()
	})
}

func TestRepeatedDamageSlowsRebuildsDown(t *testing.T) {
	runShrinking(t, 3, repairingLate, func(t *testing.T, c *scenario) {
		region, n := c.table("t", 1, 3)[0], c.node(1)
		n.suffer(newFilesAreDamaged, 0)
		n.damage(region)
		time.Sleep(150 * time.Second)
		if ended := c.procedures(&metasrvpb.ListProceduresRequest{Ended: true}); len(ended) != 5 {
			t.Errorf("got %v, want one removal, three rebuilds at once, and one after a minute", ended)
		}
		n.suffer("", 0)
		time.Sleep(time.Minute)
		c.awaitReplicated([]uint64{region}, 3, 0)
	})
}

func TestDamageRollsASplitBack(t *testing.T) {
	for name, offset := range map[string]uint64{"source": 0, "target": 1} {
		t.Run(name, func(t *testing.T) {
			runShrinking(t, 3, repairingLate, func(t *testing.T, c *scenario) {
				region, n := c.table("t", 1, 3)[0], c.node(1)
				id, resume := c.stopAfter(metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY, split(region))
				c.eventually("the targets exist", func() bool { return len(n.backup().replicas) == 3 })
				n.damage(region + offset)
				time.Sleep(interval)
				resume()
				if p := c.wantEndState(id, metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED); !contains(p.String(), "on node 1 is damaged") {
					t.Errorf("the split doesn't name the damage: %v", p)
				}
				time.Sleep(maxOutage)
				c.run(split(c.awaitTidy(region)[0]))
				c.awaitTidy(region)
			})
		})
	}
}

// The damaged replica may have led alone since the backup, so an operator must give it up.
func TestDamagedReplicasAreRebuiltAfterARestore(t *testing.T) {
	runShrinking(t, 3, repairingLate, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 6, 3)
		backup := c.backUp()
		for _, region := range regions {
			c.node(1).damage(region)
		}
		c.restoreFrom(backup)
		c.awaitStatus("on node 1 is damaged, and no intact", "and 2 more")
		c.awaitTableState(regions[0], metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_WAITING)
		c.confirm(true)
		c.eventually("the cluster is healthy", func() bool { return len(c.healthStatus().Problems) == 0 })
		c.awaitWrites(regions...)
	})
}
