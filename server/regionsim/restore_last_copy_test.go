package regionsim

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/clienttest"
)

// A region leader with a full disk can't store a new replica. If it filled that replica, it would
// look like the only one after a restore.
func TestRestoreAfterAMoveFromAFullDisk(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		region, old := c.table("t", 1, 1)[0], c.node(1)
		backup, to := c.backUp(), c.join()
		old.change(func() { old.full = true })
		c.start(migrate(region, old.id, to.id))
		time.Sleep(30 * time.Second)
		to.kill()
		c.restore(backup, 2*lease)
		old.change(func() { old.full = false })
		time.Sleep(3 * lease)
		c.confirm(false)
		to.start()
		c.awaitWrites(region)
	})
}

// keepLeases restarts a datanode as a process that keeps leases.
func (c *scenario) keepLeases(n *datanode) {
	n.kill()
	n.change(func() { n.leaseless = false })
	n.start()
	c.eventually("the node keeps leases", func() bool { return c.status(n).GetKeepsLeases() })
}

// The datanodes begin to keep leases after the backup, and then the region leader fails.
func TestRestoreOfABackupFromBeforeLeases(t *testing.T) {
	for _, successorFirst := range []bool{false, true} {
		runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
			c.join(leaseless)
			c.join(leaseless)
			region := c.table("t", 1, 2)[0]
			old, followers, _ := c.roles(region)
			backup := c.backUp()
			c.keepLeases(followers[0])
			c.keepLeases(old)
			c.awaitReplicated([]uint64{region}, 2, 0)
			c.awaitWrites(region)
			old.kill()
			c.awaitWrites(region)
			if !successorFirst {
				followers[0].kill()
				old.start()
			}
			c.restoreFrom(backup)
			c.confirm(false)
			if !successorFirst {
				c.awaitTableState(region, tableWaits)
				c.wantNoWrites(region)
				followers[0].start()
			}
			c.awaitWrites(region)
			old.start()
			c.awaitReplicated([]uint64{region}, 2, 0)
		})
	}
}

// The only replica has left a datanode that kept no leases at the time of the backup.
func TestRestoreAfterAMoveFromANodeWithoutLeases(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		old := c.join(leaseless)
		region := c.table("t", 1, 1)[0]
		backup := c.backUp()
		c.keepLeases(old)
		to := c.join()
		c.run(migrate(region, old.id, to.id))
		c.awaitWrites(region)
		c.bringDown(old, to)
		c.restoreFrom(backup)
		c.confirm(false)
		to.start()
		c.awaitWrites(region)
		c.wantLayout(region, to)
	})
}

// Datanodes without leases keep their regions in a restore. They may begin to keep leases later,
// one by one.
func TestRestoreLeavesRegionsWithoutLeasesAlone(t *testing.T) {
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		c.join(leaseless)
		c.join(leaseless)
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		c.restore(c.backUp(), time.Second)
		if c.leaderOf(region) != leader {
			t.Errorf("right after the restore, the region is %+v", c.layout(region))
		}
		time.Sleep(3 * lease)
		c.awaitTableState(region, tableUnchanged)
		c.confirm(false)
		version := c.region(region).GetConfVersion()
		c.keepLeases(followers[0])
		c.keepLeases(leader)
		if c.awaitWrites(region); c.region(region).GetConfVersion() != version {
			t.Errorf("the replicas were compared again: %v", c.region(region))
		}
	})
}

// The follower keeps leases, and the leader doesn't. So the leader can't have changed.
func TestRestoreWhileDatanodesBeginToKeepLeases(t *testing.T) {
	for _, beforeBackup := range []bool{false, true} {
		runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
			c.join(leaseless)
			c.join(leaseless)
			region := c.table("t", 1, 2)[0]
			leader, followers, _ := c.roles(region)
			backup := c.backUp()
			if c.keepLeases(followers[0]); beforeBackup {
				backup = c.backUp()
			}
			leader.kill()
			c.restoreFrom(backup)
			leader.start()
			c.awaitTableState(region, tableUnchanged)
			if c.leaderOf(region) != leader || !c.inSync(region, followers[0]) {
				t.Errorf("the region is %+v", c.layout(region))
			}
		})
	}
}

// The old leader of a region has gone back to a release without leases. It must not lead again.
func TestRestoreAfterADatanodeStoppedKeepingLeases(t *testing.T) {
	for _, leasesInBackup := range []bool{true, false} {
		runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
			old := c.join(func(n *datanode) { n.leaseless = !leasesInBackup })
			region := c.table("t", 1, 1)[0]
			backup, to := c.backUp(), c.join()
			c.keepLeases(old)
			c.run(migrate(region, old.id, to.id))
			c.awaitWrites(region)
			old.kill()
			old.change(func() { leaseless(old) })
			old.start()
			if leasesInBackup {
				to.kill()
			}
			c.restoreFrom(backup)
			c.confirm(false)
			to.start()
			c.awaitWrites(region)
			c.wantLayout(region, to)
		})
	}
}

// A silent datanode has the only copy of a table that the backup lacks. It is not removed without
// --accept-data-loss, also by a metasrv leader that has never heard of it.
func TestRemovalAfterARestoreKeepsUnknownTables(t *testing.T) {
	for _, fault := range []func(*datanode){func(*datanode) {}, (*datanode).kill, func(n *datanode) { n.change(func() { n.full = true }) }} {
		runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
			n, backup := c.join(asOldRelease), c.backUp()
			region := c.table("t", 1, 1)[0]
			c.awaitWrites(region)
			empty := c.join()
			fault(n)
			c.restoreFrom(backup)
			c.confirm(false)
			c.bringDown(n, empty)
			c.changeLeader()
			time.Sleep(2 * defaults.downAfter)
			if why := c.wantRefused(removeNode(n.id, true, false), lastReplica); !contains(why, "start it", "--accept-data-loss") {
				t.Errorf("the removal is refused with %q", why)
			}
			c.run(removeNode(empty.id, false, false))
			c.acceptLoss(region)
			c.run(removeNode(n.id, true, true))
		})
	}
}

// A datanode that the backup lacks has the only copy of a table, but lists no replicas because its
// disk is full. It is not removed without --accept-data-loss, unlike an empty datanode.
func TestRemovalAfterARestoreKeepsANewNodeWithAFullDisk(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		backup := c.backUp()
		n := c.join()
		region := c.table("t", 1, 1)[0]
		c.awaitWrites(region)
		empty := c.join()
		n.change(func() { n.full, empty.full = true, true })
		c.restoreFrom(backup)
		c.confirm(false)
		c.bringDown(n, empty)
		c.wantRefused(removeNode(n.id, true, false), lastReplica)
		c.run(removeNode(empty.id, false, false))
		n.change(func() { n.full = false })
		n.start()
		c.awaitWrites(region)
	})
}

// A datanode runs, but takes long for its first report. No new table may take the name of its
// table meanwhile.
func TestNewTablesWaitForTheFirstReports(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		backup := c.backUp()
		region := c.table("t", 1, 1)[0]
		slow := c.leaderOf(region)
		slow.change(func() { slow.collectFails = true })
		c.restoreFrom(backup)
		c.restoreReport() // the client notices the restore
		c.work.Go(func() {
			time.Sleep(lease)
			slow.change(func() { slow.collectFails = false })
		})
		if _, err := c.createTable(clienttest.HashTable("t", 1, 1)); refusalOf(err).reason != "TABLE_ALREADY_EXISTS" {
			t.Errorf("a creation with the same name: %v", err)
		}
		c.awaitWrites(region)
	})
}
