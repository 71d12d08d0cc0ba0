package regionsim

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

const (
	tableWaits     = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_WAITING
	tableOrphaned  = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_ORPHANED
	tableDropped   = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_DROPPED
	tableAdopted   = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_ADOPTED
	tableDiscarded = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_DISCARDED
	tableUnchanged = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_UNCHANGED
)

// asOldRelease prepares a datanode that can't describe its replicas.
func asOldRelease(n *datanode) { n.oldRelease = true }

// withOldAndNewNodes runs a scenario with current datanodes, and with datanodes of an earlier
// release.
func withOldAndNewNodes(t *testing.T, nodes int, test func(t *testing.T, c *scenario, prepare func(*datanode))) {
	for name, prepare := range map[string]func(*datanode){"current": func(*datanode) {}, "released": asOldRelease} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
				for range nodes {
					c.join(prepare)
				}
				test(t, c, prepare)
			})
		})
	}
}

// restoreFrom restores a backup, and waits until all running nodes have reported.
func (c *scenario) restoreFrom(backup *machine.View) {
	c.restore(backup, time.Second)
	time.Sleep(3 * lease)
}

// backUpAtCreation saves the state between the creation of each table and its commit. The result
// returns the last of these backups.
func (c *scenario) backUpAtCreation() func() *machine.View {
	var backup *machine.View
	save := func(_ context.Context, p state.Proposal) {
		if p.Kind == storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE {
			backup = c.backUp()
		}
	}
	c.quorum.executed.Store(&save)
	return func() *machine.View { return backup }
}

// confirm ends the quarantine.
func (c *scenario) confirm(acceptLoss bool, tables ...uint64) *metasrvpb.RestoreReport {
	c.t.Helper()
	return must(c.operator.Maintenance().EndQuarantine(c.ctx, &metasrvpb.EndQuarantineRequest{
		ClusterId: memory.ClusterID, AcceptDataLoss: acceptLoss, TableIds: tables,
	}))(c).GetReport()
}

func tableOf(region uint64) uint64 { return uint64(metasrv.RegionID(region).Table()) }

// awaitTableState waits until the table of a region is listed in a state, and returns its entry.
func (c *scenario) awaitTableState(region uint64, want metasrvpb.RestoredTableState) (table *metasrvpb.RestoredTable) {
	c.t.Helper()
	c.eventually("the table is listed as "+want.String(), func() bool {
		return slices.ContainsFunc(must(c.operator.Maintenance().Quarantine(c.ctx, &metasrvpb.QuarantineRequest{}))(c).GetReport().GetTables(),
			func(t *metasrvpb.RestoredTable) bool {
				table = t
				return t.GetTableId() == tableOf(region) && t.GetState() == want
			})
	})
	return table
}

// wantNoWrites checks that a region takes no write for a long time.
func (c *scenario) wantNoWrites(region uint64) {
	c.t.Helper()
	before := c.writes(region)
	if time.Sleep(time.Minute); c.writes(region) != before {
		c.t.Errorf("region %d is written", region)
	}
}

// The leader of a region fails after the backup. After the restore, its successor must lead.
func TestRestoreAfterAFailover(t *testing.T) {
	withOldAndNewNodes(t, 3, func(t *testing.T, c *scenario, _ func(*datanode)) {
		region, untouched := c.table("t", 1, 2)[0], c.table("u", 1, 1)[0]
		old, followers, _ := c.roles(region)
		backup := c.backUp()
		old.kill()
		c.awaitWrites(region)
		c.restore(backup, 2*lease)
		old.start()
		c.awaitWrites(region, untouched)
		if c.leaderOf(region) != followers[0] {
			t.Errorf("the region is %+v", c.layout(region))
		}
		if table := c.awaitTableState(region, tableAdopted); table.GetChangedRegions() != 1 {
			t.Errorf("the table is listed as %v", table)
		}
		c.awaitTableState(untouched, tableUnchanged)
		c.confirm(false)
		c.awaitReplicated([]uint64{region}, 2, 0)
	})
}

// The successor is silent after the restore. The region must wait for it, also after the
// quarantine and under another metasrv leader.
func TestRestoreWaitsForAReplicaThatMayBeNewer(t *testing.T) {
	for _, accept := range []bool{false, true} {
		withOldAndNewNodes(t, 3, func(t *testing.T, c *scenario, _ func(*datanode)) {
			region := c.table("t", 1, 2, unclean)[0]
			old, followers, free := c.roles(region)
			next, backup := followers[0], c.backUp()
			old.kill()
			c.awaitWrites(region)
			next.kill()
			old.start()
			c.restoreFrom(backup)
			table := c.awaitTableState(region, tableWaits)
			if !contains(table.GetWaitsFor(), "node "+metasrv.NodeID(next.id).String()) || table.GetWouldLose() == "" || table.GetWaitingRegions() != 1 {
				t.Errorf("the table is listed as %v", table)
			}
			if report := c.confirm(false); report.GetWaitingRegions() != 1 {
				t.Errorf("the confirmation says %v", report)
			}
			c.changeLeader()
			c.wantNoWrites(region)
			c.awaitProblem("metactl quarantine show")
			if v := c.healthStatus(); v.State != health.Degraded || !contains(v.Problems[0], "1 region can't be written", "metactl quarantine show") {
				t.Errorf("the health status is %+v", v)
			}
			c.wantRefused(removeNode(next.id, true, false), precondition("LAST_REPLICA"))
			c.wantRefused(remove(region, next.id), precondition("REPLICA_NOT_IN_SYNC"))
			c.wantRefused(migrate(region, old.id, free[0].id), precondition("REPLICA_NOT_IN_SYNC"))
			if accept {
				c.confirm(true, tableOf(region)+1)
				c.wantNoWrites(region)
				c.acceptLoss(region)
				c.confirm(true)
				c.awaitLeases(region)
			}
			next.start()
			c.awaitLeases(region)
			c.awaitReplicated([]uint64{region}, 2, 0)
		})
	}
}

// The leader has run on without a dead replica. That replica can't be newer, so nobody waits for
// it.
func TestRestoreGoesOnWithoutAReplicaThatIsOutOfSync(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		backup := c.backUp()
		c.leaderOf(region).kill()
		c.awaitWrites(region)
		c.restoreFrom(backup)
		c.awaitWrites(region)
	})
}

// The leader has asked to add a replica, and never got the response. That replica was elected.
func TestRestoreWaitsForAReplicaThatTheLeaderAskedFor(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
			region := c.table("t", 1, 2)[0]
			leader, followers, _ := c.roles(region)
			c.fallBehind(region, followers[0])
			backup := c.backUp()
			c.net.Hold(endpoints[0], leader.ip)
			followers[0].change(func() { followers[0].stalled = false })
			c.eventually("the follower is in sync", func() bool { return c.inSync(region, followers[0]) })
			leader.isolate()
			c.net.Hold(leader.ip, endpoints[0])
			c.awaitFailover(leader, region)
			c.awaitWrites(region)
			followers[0].kill()
			c.restore(backup, 2*lease)
			if restarts {
				leader.mount(leader.disk)
			}
			leader.setPartitioned()
			c.wantNoWrites(region)
			followers[0].start()
			c.awaitWrites(region)
		})
	}
}

// metasrv is lost while the leader asks to add one replica. Another one is dead, and can't be
// newer.
func TestRestoreWaitsOnlyForTheReplicaThatTheLeaderAskedFor(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		backup := c.backUp()
		c.fallBehind(region, followers[0])
		c.fallBehind(region, followers[1])
		followers[1].kill()
		c.net.Hold(leader.ip, endpoints[0])
		followers[0].change(func() { followers[0].stalled = false })
		time.Sleep(2 * growAfter)
		c.restore(backup, time.Second)
		leader.setPartitioned()
		time.Sleep(3 * lease)
		c.awaitWrites(region)
	})
}

// The only replica of a region moves to a node that the backup doesn't know.
func TestRestoreAfterAMove(t *testing.T) {
	for _, late := range []bool{false, true} {
		withOldAndNewNodes(t, 1, func(t *testing.T, c *scenario, prepare func(*datanode)) {
			region := c.table("t", 1, 1)[0]
			c.table("stays", 1, 1)
			backup := c.backUp()
			to := c.join(prepare)
			c.run(migrate(region, 1, to.id))
			c.eventually("the old replica is dropped", func() bool { return !c.node(1).has(region) })
			process := to.process
			if late {
				to.kill()
			}
			c.restoreFrom(backup)
			c.confirm(false)
			if late {
				time.Sleep(time.Minute)
				c.awaitTableState(region, tableDropped)
				to.start()
			} else if to.process != process {
				t.Error("the node has ended, because its registration is unknown")
			}
			c.awaitWrites(region)
			c.wantLayout(region, to)
			if table := c.awaitTableState(region, tableAdopted); table.GetAdoptedReplicas() != 1 {
				t.Errorf("the table is listed as %v", table)
			}
		})
	}
}

// A replica on an unknown node has taken over, and the old leader still has its outdated copy.
func TestRestoreWaitsForAnUnknownNode(t *testing.T) {
	withOldAndNewNodes(t, 1, func(t *testing.T, c *scenario, prepare func(*datanode)) {
		region := c.table("t", 1, 1)[0]
		backup := c.backUp()
		later := c.join(prepare)
		c.run(add(region, later.id))
		time.Sleep(interval)
		c.node(1).kill()
		c.awaitWrites(region)
		later.kill()
		c.node(1).start()
		c.restoreFrom(backup)
		if named := c.confirm(false).GetUnregisteredNodes(); !later.oldRelease && !slices.Equal(named, []uint64{later.id}) {
			t.Errorf("the confirmation names the nodes %v", named)
		}
		c.wantNoWrites(region)
		later.start()
		c.awaitWrites(region)
	})
}

// Tables are created, dropped, and created again under the same name after the backup.
func TestRestoreAdoptsLaterTables(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		gone, replaced := c.table("gone", 2, 2), c.table("again", 1, 2)
		backup := c.backUp()
		c.dropTable("gone")
		c.dropTable("again")
		again, later := c.table("again", 2, 3), c.table("later", 4, 2)
		c.restore(backup, 2*lease)
		c.awaitTableState(gone[0], tableWaits)
		if _, err := c.createTable(clienttest.HashTable("later", 1, 1)); refusalOf(err).reason != "TABLE_ALREADY_EXISTS" {
			t.Errorf("a creation right after the restore: %v", err)
		}
		c.awaitWrites(slices.Concat(again, later)...)
		c.awaitReplicated(again, 3, 0)
		c.awaitReplicated(later, 2, 0)
		for name, regions := range map[string][]uint64{"again": again, "later": later} {
			if table := c.awaitTableState(regions[0], tableAdopted); !table.GetCreatedLater() || table.GetTableName().GetTableName() != name {
				t.Errorf("table %s is listed as %v", name, table)
			}
		}
		c.awaitTableState(gone[0], tableDropped)
		c.awaitTableState(replaced[0], tableDropped)
		c.confirm(false)
		c.eventually("the cluster is healthy", func() bool { return c.healthStatus().State == health.Healthy })
		c.table("gone", 1, 1)

		// An adopted table that is dropped doesn't come back from a disk that was away.
		n := c.leaderOf(later[0])
		old := n.backup()
		c.dropTable("later")
		c.eventually("the replica is dropped", func() bool { return !n.has(later[0]) })
		time.Sleep(lease)
		n.change(func() { n.disk.replicas[later[0]] = old.replicas[later[0]] })
		c.eventually("the replica is dropped again", func() bool { return !n.has(later[0]) })
	})
}

// A node that has just reconnected sends its final report some heartbeats later. Its rows must not
// be given up meanwhile.
func TestAcceptedLossWaitsForAReconnectedNode(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		backup := c.backUp()
		c.fallBehind(region, followers[0])
		c.awaitWrites(region)
		followers[1].kill()
		c.restoreFrom(backup)
		followers[0].change(func() { followers[0].stalled = false })
		time.Sleep(time.Minute)
		c.net.Cut(leader.addr())
		c.net.Heal(leader.addr())
		time.Sleep(interval)
		if c.confirm(true); c.leaderOf(region) != leader {
			t.Error("the replica with all rows is not elected")
		}
	})
}

// A later table comes back after its name was taken.
func TestLateTableGetsAnotherName(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		backup := c.backUp()
		late := c.table("t", 1, 1)[0]
		c.node(1).kill()
		c.join()
		c.restoreFrom(backup)
		c.confirm(true)
		other := c.table("t", 1, 1)[0]
		c.node(1).start()
		c.awaitWrites(late, other)
		if table := c.awaitTableState(late, tableAdopted); table.GetTableName().GetTableName() != "t_1024" || table.GetWantedName().GetTableName() != "t" {
			t.Errorf("the table is listed as %v", table)
		}
		c.eventually("a notice names the table", func() bool { return contains(strings.Join(c.healthStatus().Notices, ""), "t_1024") })
		c.dropTable("t_1024")
		c.eventually("the notice is gone", func() bool { return len(c.healthStatus().Notices) == 0 })
	})
}

// Without a definition, a later table can't come back. Its replicas stay until an operator accepts
// the loss.
func TestRestoreKeepsTablesWithoutADefinition(t *testing.T) {
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		n, backup := c.join(asOldRelease), c.backUp()
		region := c.table("t", 1, 1)[0]
		c.restoreFrom(backup)
		if report := c.confirm(false); report.GetOrphanedTables() != 1 {
			t.Errorf("the confirmation says %v", report)
		}
		time.Sleep(time.Minute)
		if table := c.awaitTableState(region, tableOrphaned); !contains(table.GetWouldLose(), "all rows of 1 region on node 1") {
			t.Errorf("the table is listed as %v", table)
		}
		if v := c.healthStatus(); len(v.Problems) != 1 || !contains(v.Problems[0], "1 table", "metactl quarantine show") {
			t.Errorf("the health status is %+v", v)
		}
		c.run(drain(n.id))
		c.wantRefused(removeNode(n.id, false, false), precondition("LAST_REPLICA"))
		c.acceptLoss(region)
		c.confirm(true, tableOf(region))
		c.eventually("the replica is dropped", func() bool { return !n.has(region) })
		c.awaitTableState(region, tableDiscarded)
	})
}

// The backup is made between the creation of a table and its commit.
func TestRestoreKeepsATableThatWasBeingCreated(t *testing.T) {
	suite.Simulation(t)
	withOldAndNewNodes(t, 2, func(t *testing.T, c *scenario, _ func(*datanode)) {
		abandoned := must(c.operator.Router().Create(c.ctx, clienttest.HashTable("abandoned", 1, 2)))(c).GetTableRoutes()[0].GetTable().GetId()
		backup := c.backUpAtCreation()
		regions := c.table("t", 2, 2)
		c.bringDown(c.nodes...)
		c.restoreFrom(backup())
		c.confirm(false)
		time.Sleep(2 * time.Minute)
		for _, n := range c.nodes {
			n.start()
		}
		c.awaitWrites(regions...)
		c.eventually("the other creation is aborted", func() bool { return catalog.TableValue(c.quorum.View(), metasrv.TableID(abandoned)) == nil })
	})
}

// Nothing is left of metasrv but the id of the cluster.
func TestRebuildFromDatanodes(t *testing.T) {
	runScenario(t, 4, noRepairs, func(t *testing.T, c *scenario) {
		regions := c.table("t", 6, 3)
		c.run(drain(1))
		time.Sleep(lease)
		c.restoreFrom(machine.NewEmptyView(memory.ClusterID))
		c.awaitWrites(regions...)
		c.confirm(false)
		c.awaitReplicated(regions, 3, 1)
		if wanted := must(router.Route(c.quorum.View(), metasrv.TableID(tableOf(regions[0]))))(c).GetReplicas(); wanted != 3 {
			t.Errorf("the table wants %d replicas", wanted)
		}
	})
}

// A backup is restored twice. Running datanodes and clients must follow, and no number may be given
// out again.
func TestSecondRestoreContinuesAboveTheFirst(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		backup, process := c.backUp(), c.node(1).process
		regions := []uint64{region}
		for i, name := range []string{"a", "b", "c"} {
			seen, epoch := c.quorum.View(), c.region(region).GetLeaderEpoch()
			c.restore([]*machine.View{backup, c.backUp(), backup}[i], 2*lease)
			view := c.quorum.View()
			if catalog.NextTableID(view) <= catalog.NextTableID(seen) || router.NextReplicaID(view) <= router.NextReplicaID(seen) ||
				view.Revision() <= seen.Revision() || c.regionModel(region).record().GetLeaderEpoch() <= epoch {
				t.Errorf("restore %d continues at revision %d, after %d; the region is %v, after epoch %d",
					i, view.Revision(), seen.Revision(), c.regionModel(region).record(), epoch)
			}
			c.awaitWrites(regions...)
			c.region(region) // the operator learns of the restore
			regions = append(regions, c.table(name, 1, 2)...)
		}
		if c.node(1).process != process {
			t.Error("the datanode has ended")
		}
	})
}

// A backup is made in quarantine, before a later table is adopted. Then that table moves.
func TestSecondRestoreAdoptsATableThatTheFirstHasLost(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		first := c.backUp()
		region := c.table("later", 1, 1)[0]
		c.awaitWrites(region)
		c.restore(first, time.Second)
		second := c.backUp()
		c.awaitTableState(region, tableAdopted)
		c.confirm(false)
		c.run(migrate(region, 0, 0))
		time.Sleep(interval) // the new leader learns that it is alone
		c.restoreFrom(second)
		c.confirm(false)
		c.awaitWrites(region)
	})
}

// The datanodes return long after the confirmation, and need time to open their replicas. One table
// was being created at the time of the backup.
func TestRestoreLosesNoTableOfDatanodesThatOpenLate(t *testing.T) {
	suite.Simulation(t)
	for _, opening := range []time.Duration{lease, time.Hour} {
		runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
			old, first := c.table("old", 2, 2), c.table("first", 1, 2)[0]
			backup := c.backUpAtCreation()
			regions := append(c.table("new", 2, 2), old...)
			c.awaitWrites(regions...)
			c.bringDown(c.nodes...)
			c.restoreFrom(backup())
			c.confirm(false)
			time.Sleep(2 * time.Minute)
			opens := []func(){c.nodes[0].restartClosed(), c.nodes[1].restartClosed()}
			for _, n := range c.nodes {
				n.change(func() { n.process.opens[first] = time.Now() })
			}
			time.Sleep(min(opening, 2*time.Minute))
			if listed := catalog.TableValue(c.quorum.View(), metasrv.TableID(tableOf(old[0]))) != nil; listed != (opening == lease) {
				t.Errorf("%s after the start of the datanodes, the old table is in the catalog: %t", opening, listed)
			}
			for _, open := range opens {
				open()
			}
			c.awaitWrites(regions...)
		})
	}
}

// A datanode with a full disk lists no replicas. Its table must not be taken for dropped.
func TestRestoreKeepsTheTableOfAFullDisk(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		region, n := c.table("t", 1, 1)[0], c.node(1)
		backup := c.backUp()
		n.change(func() { n.full = true })
		c.restoreFrom(backup)
		c.confirm(false)
		time.Sleep(2 * time.Minute)
		if table := c.awaitTableState(region, tableWaits); !contains(table.GetWaitsFor(), "node 1", "disk") || c.healthStatus().State == health.Healthy {
			t.Errorf("the table is listed as %v, and the health status is %+v", table, c.healthStatus())
		}
		n.change(func() { n.full = false })
		c.awaitWrites(region)
	})
}

// The newest replica is listed before its node has read it. It must not count as empty.
func TestRestoreWaitsForAReplicaThatIsNotRead(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		backup := c.backUp()
		old, followers, _ := c.roles(region)
		next := followers[0]
		old.kill()
		c.awaitWrites(region)
		next.kill()
		next.change(func() { next.openDelay, next.listsUnread = 2*time.Minute, true })
		c.restoreFrom(backup)
		old.start()
		next.start()
		c.wantNoWrites(region)
		time.Sleep(time.Minute)
		c.awaitWrites(region)
	})
}

// A datanode has described a table before it has opened its last replica. Only that replica knows
// that the dead node isn't needed.
func TestRestoreAsksAgainAboutAReplicaThatOpensLate(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		dead := c.node(1)
		c.run(drain(2))
		regions := c.table("t", 2, 1)
		backup, n := c.backUp(), c.join()
		c.run(drain(dead.id))
		dead.kill()
		c.awaitWrites(regions...)
		n.change(func() { n.process.opens[regions[1]] = time.Now().Add(time.Minute) })
		c.restoreFrom(backup)
		c.awaitWrites(regions[0])
		time.Sleep(time.Minute)
		c.awaitWrites(regions[1])
	})
}

// A datanode is removed after the backup, and a table with a replica on it is dropped. The table
// must not wait for that node forever.
func TestRestoreAfterARemovalAndADrop(t *testing.T) {
	for _, removes := range []bool{true, false} {
		runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
			gone, stays := c.table("gone", 1, 2)[0], c.table("stays", 1, 2)[0]
			backup := c.backUp()
			c.join()
			c.dropTable("gone")
			c.run(drain(1))
			c.run(removeNode(1, false, false))
			c.node(1).kill()
			c.restoreFrom(backup)
			c.awaitWrites(stays)
			c.awaitTableState(gone, tableWaits)
			if removes {
				time.Sleep(defaults.downAfter)
				c.awaitBlocked(c.start(removeNode(1, true, true)), "the end of the quarantine")
			}
			c.confirm(!removes)
			c.awaitTableState(gone, tableDropped)
			c.eventually("the name is free", func() bool { return catalog.TableValue(c.quorum.View(), metasrv.TableID(tableOf(gone))) == nil })
		})
	}
}

// A backup of a rebuilt cluster has its tables, so they are not from after that backup.
func TestRestoreOfARebuiltCluster(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		c.restoreFrom(machine.NewEmptyView(memory.ClusterID))
		c.confirm(false)
		c.restoreFrom(c.backUp())
		if table := c.awaitTableState(region, tableUnchanged); table.GetCreatedLater() {
			t.Errorf("the table is listed as %v", table)
		}
	})
}

func TestRestoreKeepsTheDefaultNumberOfReplicas(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 0)[0]
		_, followers, _ := c.roles(region)
		backup := c.backUp()
		c.run(remove(region, followers[0].id))
		c.awaitWrites(region)
		c.restore(backup, 2*lease)
		c.awaitWrites(region)
		c.confirm(false)
		(&fault{cluster: c.cluster}).repairAfter(repairAfter)
		c.awaitReplicated([]uint64{region}, 2, 0)
	})
}
