package regionsim

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// moveWithImages moves a replica to a new node. It returns the node, and the disks as they were
// during the copy.
func (c *scenario) moveWithImages(region uint64, source *datanode) (*datanode, map[*datanode]*disk) {
	target := c.join(func(n *datanode) { n.stalled = true })
	id := c.start(migrate(region, source.id, target.id))
	time.Sleep(lease)
	images := c.images()
	time.Sleep(lease)
	target.change(func() { target.stalled = false })
	c.wantEndState(id, done)
	return target, images
}

// All disks return as they were during the copy of a move, and no metasrv leader remembers their
// logs. If the partial copy led, its log would soon be long enough to have the source dropped.
func TestTargetOfAMoveOnAnOldDiskDoesNotLead(t *testing.T) {
	for name, move := range map[string]struct{ replicas, source int }{"only replica": {1, 0}, "leader": {2, 0}, "follower": {2, 1}} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, move.replicas, noRepairs, func(_ *testing.T, c *scenario) {
				region := c.table("t", 1, uint32(move.replicas))[0]
				leader, followers, _ := c.roles(region)
				source := slices.Insert(followers, 0, leader)[move.source]
				target, images := c.moveWithImages(region, source)
				newest := c.images()
				target.change(func() { target.stalled = true }) // or the source would finish the copy
				c.rollBackUnseen(tableOf(region), images)
				time.Sleep(time.Minute)
				c.awaitProblem("its disk was set back")
				c.awaitStatus(fmt.Sprintf("node %d keeps a replaced replica", source.id))
				c.awaitBlocked(c.start(drain(source.id)), "last copy")
				c.rollBack(tableOf(region), newest, 0)
				c.awaitLeases(region)
			})
		})
	}
}

// The target of a move returns on an old disk while the region leader is dead. If it were elected,
// it would empty the leader on its return.
func TestTargetOfAMoveOnAnOldDiskIsNotElected(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		source, followers, _ := c.roles(region)
		target, images := c.moveWithImages(region, source)
		c.run(transfer(region, followers[0].id))
		followers[0].kill()
		target.kill()
		c.deleteWatermarks(target)
		resume := c.stopMetasrv()
		target.mount(images[target])
		resume()
		time.Sleep(time.Minute)
		c.awaitProblem("its disk was set back", fmt.Sprintf("start node %d again", followers[0].id))
		c.wantRefused(removeNode(followers[0].id, true, false), lastReplica)
		followers[0].start()
		c.awaitWrites(region)
		c.eventually("the target has caught up", func() bool { return c.regionProblems() == "" })
	})
}

func TestTableWithUncleanFailoverGoesOnWithAnOldDisk(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 1, unclean)[0]
		_, images := c.moveWithImages(region, c.node(1))
		c.acceptLoss(region)
		c.rollBackUnseen(tableOf(region), images)
		c.awaitLeases(region)
	})
}

func TestRestoreOnDisksFromBeforeAMove(t *testing.T) {
	for name, backupIsLater := range map[string]bool{"earlier backup": false, "later backup": true} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
				region, backup := c.table("t", 1, 1)[0], c.backUp()
				target, images := c.moveWithImages(region, c.node(1))
				if backupIsLater { // the watermark also outlives a restore on the newest disks
					c.restore(c.backUp(), time.Second)
					c.awaitWrites(region)
					c.confirm(false)
					backup = c.backUp()
				}
				target.change(func() { target.stalled = true }) // or the source would finish the copy
				c.rollBackUnseen(tableOf(region), images)
				c.restore(backup, time.Second)
				time.Sleep(5 * lease)
				if report := c.restoreReport(); contains(report, "the newest disks of nodes 1, 2") != backupIsLater {
					t.Fatalf("the restore reports: %s", report)
				}
				c.confirm(backupIsLater)
				c.eventually("the source leads again", func() bool { return c.node(1).hasLease(region) })
			})
		})
	}
}

// A node returns on an old image, whose program keeps no leases.
func TestNodeWithoutLeasesKeepsALastCopy(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		region, source, target := c.table("t", 1, 1)[0], c.node(1), c.join()
		old := source.backup()
		c.run(migrate(region, source.id, target.id))
		c.bringDown(source, target)
		source.change(func() { leaseless(source) })
		source.mount(old)
		c.awaitStatus("node 1 keeps a replaced replica")
		target.start()
		c.eventually("the replica is dropped on evidence", func() bool { return !source.has(region) })
	})
}
