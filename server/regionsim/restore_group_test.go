package regionsim

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

// The writer of a group fails after the backup. After the restore, the group must wait for its
// successor.
func TestRestoreAfterAnElectionInAGroup(t *testing.T) {
	for _, accept := range []bool{false, true} {
		runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
			old, next := c.group()
			backup := c.backUp()
			old.kill()
			c.awaitWrites(groupLog)
			next.kill()
			old.start()
			c.restoreFrom(backup)
			c.wantNoWrites(groupLog)
			if report := c.confirm(false); len(report.GetWaitingGroups()) != 1 {
				t.Errorf("the confirmation says %v", report)
			}
			c.awaitGroupProblem("may have newer writes")
			if accept {
				c.acceptLoss(groupLog)
				c.confirm(true)
			} else {
				next.start()
			}
			c.eventually("the group has a writer", func() bool { return old.hasLease(groupLog) || next.hasLease(groupLog) })
			if !accept {
				c.awaitWrites(groupLog) // this checks that the writer has all acknowledged writes
			}
		})
	}
}

// The backup lacks the group, whose first writer has missed writes. Only a running writer can say
// which nodes the group has.
func TestRestoreWithoutTheGroup(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		old, next := c.group()
		old.kill()
		c.awaitWrites(groupLog)
		old.start()
		c.eventually("both nodes are in sync", func() bool { return c.groupRecord().GetReplicas()[0].GetInSync() })
		c.restoreFrom(machine.NewEmptyView(memory.ClusterID))
		c.awaitWrites(groupLog)

		old.change(func() { c.neverShrink = false })
		old.kill()
		c.awaitWrites(groupLog)
		next.kill()
		old.start()
		c.restoreFrom(machine.NewEmptyView(memory.ClusterID))
		c.confirm(false)
		c.wantNoWrites(groupLog)
		c.awaitGroupProblem("may have newer writes")
		next.start()
		c.wantNoWrites(groupLog)
		c.confirm(true)
		c.awaitWrites(groupLog)
	})
}

// A group that is new in a restored cluster gets its first writer without an operator.
func TestNewGroupAfterARestore(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		c.restoreFrom(c.backUp())
		c.confirm(false)
		c.group()
		c.awaitWrites(groupLog)
	})
}

// A group that seems new may have writes on a node that has not reported. The status must say what
// it waits for.
func TestNewGroupWaitsForTheEndOfTheQuarantine(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		c.restoreFrom(c.backUp())
		c.join(inGroup)
		c.awaitGroupProblem("can't be written", "metactl quarantine show")
		c.confirm(false)
		c.eventually("the cluster is healthy", func() bool { return c.healthStatus().State == health.Healthy })
	})
}

// The newest node of a group starts late, and can't report at first.
func TestRestoredGroupWaitsForAReport(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		old, next := c.group()
		backup := c.backUp()
		old.kill()
		c.awaitWrites(groupLog)
		next.kill()
		old.start()
		c.restoreFrom(backup)
		next.change(func() { next.collectFails = true })
		next.start()
		c.wantNoWrites(groupLog)
		next.change(func() { next.collectFails = false })
		c.awaitWrites(groupLog)
	})
}

// All nodes of a group start without their disks after the restore. None of them may write.
func TestRestoredGroupWaitsForItsDisks(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		writer, follower := c.group()
		backup := c.backUp()
		c.bringDown(writer, follower)
		c.restoreFrom(backup)
		first, second := writer.mount(newDisk("not mounted")), follower.mount(newDisk("not mounted either"))
		c.wantNoWrites(groupLog)
		c.awaitGroupProblem("may have newer writes", "with storage "+first.storage)
		writer.mount(first)
		follower.mount(second)
		c.awaitWrites(groupLog)
	})
}

// A node has joined a group just before the backup, and has no log yet. The group must go on.
func TestRestoredGroupGoesOnWithANewNode(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		writer, _ := c.group()
		n := c.join(inGroup, func(n *datanode) { c.severed[pair(writer.id, n.id)] = true })
		c.restoreFrom(c.backUp())
		n.change(func() { c.neverShrink = false })
		c.awaitWrites(groupLog)
	})
}

// unleasedTable creates a table with one region and one row on the given nodes, which keep no
// region leases. Such nodes store no configuration.
func (c *scenario) unleasedTable(nodes ...*datanode) (region uint64) {
	replicas := uint32(len(nodes))
	if nodes[0].group != "" {
		replicas = 0
	}
	region = c.table("t", 1, replicas, func(r *metasrvpb.CreateRequest) { r.Group = nodes[0].group })[0]
	for _, n := range nodes {
		n.change(func() {
			r := n.disk.replicas[region]
			r.log, r.config = []record{{epoch: 1, write: 1}}, nil
		})
	}
	return region
}

// The backup is made between the creation of a table and its commit.
func TestRestoreKeepsAnUnleasedTableThatWasBeingCreated(t *testing.T) {
	for name, prepare := range map[string]func(*datanode){"group": inGroup, "no leases": leaseless} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
				n := c.join(prepare)
				time.Sleep(2 * lease)
				backup := c.backUpAtCreation()
				region := c.unleasedTable(n)
				c.restoreFrom(backup())
				c.confirm(false)
				time.Sleep(2 * time.Minute)
				table, err := catalog.GetTable(c.quorum.View(), metasrv.TableID(tableOf(region)))
				if !n.has(region) || table.GetState() != metasrvpb.TableState_TABLE_STATE_PUBLIC {
					t.Fatalf("the node has the replica: %t; the table is %v, %v", n.has(region), table, err)
				}
				c.wantLayout(region, n)
			})
		})
	}
}

// A table on a group was created after the backup. It must come back with the replica of each node.
func TestLaterTableWaitsForItsGroup(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		writer, follower := c.group()
		backup := c.backUp()
		region := c.unleasedTable(writer, follower)
		follower.kill()
		c.restoreFrom(backup)
		c.confirm(false)
		time.Sleep(time.Minute)
		if table := c.awaitTableState(region, tableWaits); !contains(table.GetWaitsFor(), "group g") {
			t.Errorf("the table is listed as %v", table)
		}
		follower.start()
		c.awaitTableState(region, tableAdopted)
		c.awaitWrites(groupLog)
		c.wantLayout(region, writer, follower)
	})
}
