package regionsim

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/clienttest"
	kit "github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

// awaitStatus waits until a problem or a notice of the health status contains all parts.
func (c *scenario) awaitStatus(parts ...string) {
	c.t.Helper()
	c.eventually("the status says: "+strings.Join(parts, " … "), func() bool {
		v := c.healthStatus()
		return slices.ContainsFunc(append(v.Problems, v.Notices...), func(text string) bool { return contains(text, parts...) })
	})
}

func (c *scenario) awaitCleanStatus() {
	c.t.Helper()
	c.eventually("the status has no problems and notices", func() bool {
		v := c.healthStatus()
		return len(v.Problems)+len(v.Notices) == 0
	})
}

func TestWaitingTruncationFollowsItsTable(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		old, fresh := c.table("t", 1, 1)[0], c.table("fresh", 1, 1)[0]
		_, resume := c.stopAfter(metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP, migrate(old, 0, 0))
		result := make(chan error)
		go func() { result <- c.truncateFor("t", waitLimit) }()
		time.Sleep(2 * time.Second)
		must(c.rename("t", "old"))(c)
		must(c.rename("fresh", "t"))(c)
		resume()
		if err := <-result; err != nil || c.awaitTidy(old)[0] == old || c.awaitTidy(fresh)[0] != fresh {
			t.Errorf("the truncation has missed its table: %v", err)
		}
	})
}

func TestDropNamesItsTable(t *testing.T) {
	for _, version := range []uint32{4, 0} {
		problems := problemsOf(t, &schedule{timeouts: noRepairs, version: version}, 1, func(t *testing.T, c *scenario) {
			old := c.table("t", 1, 1)[0]
			must(c.rename("t", "old"))(c)
			c.table("t", 1, 1)
			_, err := c.operator.Router().Delete(c.ctx, &metasrvpb.DeleteRequest{TableName: clienttest.TableName("t"), TableId: tableOf(old)})
			if !errors.Is(err, metasrv.ErrTableNotFound) {
				t.Errorf("version %d: the drop returns %v", version, err)
			}
		})
		if len(problems) > 0 {
			t.Error(problems)
		}
	}
}

func TestRenamedTableRefusesOldRoutes(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		region, p := c.table("a", 1, 1)[0], c.node(1).process
		for i, rename := range []func(){
			func() { must(c.rename("a", "b"))(c) }, // the schema has no version yet
			func() { c.alter("b", schema.RenameTable("c")) },
			func() { must(c.rename("c", "d"))(c) },
		} {
			s, _ := modelStore{p}.State(metasrv.RegionID(region))
			route := &kit.Route{RegionId: region, ReplicaId: uint64(s.ID), LeaderEpoch: s.Epoch, SchemaVersion: schema.Version(s.Table.GetSchema())}
			before := p.manager.CheckWrite(c.ctx, route)
			rename()
			time.Sleep(interval)
			if _, refused := kit.AsInvalidRoute(p.manager.CheckWrite(c.ctx, route)); before != nil || !refused {
				t.Errorf("rename %d: the route gets %v before it; refused afterwards: %t", i, before, refused)
			}
			c.awaitWrites(region)
		}
	})
}

func TestRenameNamesWhatItLeavesBehind(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		rule := &metasrvpb.PlacementRule{Name: "odd", TableName: clienttest.TableName("t"), Require: map[string]string{"side": "1"}}
		setRule := func() {
			must(c.operator.Scheduler().ConfigureScheduler(c.ctx, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Rule{Rule: rule}}))(c)
		}
		exclude := func(name string) {
			change := &metasrvpb.ConfigureSchedulerRequest_ExcludeTable{ExcludeTable: clienttest.TableName(name)}
			must(c.operator.Scheduler().ConfigureScheduler(c.ctx, &metasrvpb.ConfigureSchedulerRequest{Change: change}))(c)
		}
		setRule()
		region := c.table("t", 1, 2)[0]
		exclude("t")
		if warnings := must(c.rename("t", "u"))(c).GetWarnings(); len(warnings) != 2 {
			t.Errorf("the warnings are %q", warnings)
		}
		c.table("t", 1, 1)
		c.awaitStatus("rule set odd --table greptime.public.u --bind --require side=1")
		c.awaitStatus("scheduler exclude greptime.public.u")

		rule.TableId = tableOf(region)
		setRule()
		must(c.rename("u", "v"))(c)
		exclude("v")
		c.awaitCleanStatus()
		c.retain("v", time.Hour)
		c.table("v", 1, 3) // the rule would allow only two nodes
		c.start(drain(1))
		if time.Sleep(waitLimit); c.node(2).has(region) {
			t.Error("the table has left the rule that is bound to it")
		}
	})
}

func TestRebuildGivesNoNameToADroppedTable(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		used := c.table("t", 2, 2)
		c.retain("t", time.Hour)
		dropped := c.table("t", 1, 1)
		c.retain("t", time.Hour)
		c.run(migrate(used[0], 0, c.join().id)) // this replica stores the state RETAINED
		c.wantUndropped(used...)
		c.restore(machine.NewEmptyView(memory.ClusterID), time.Second)
		(&fault{cluster: c.cluster}).upgrade() // as the first start of a real member does
		time.Sleep(3 * lease)
		c.confirm(false)
		if c.idOf("t") != tableOf(used[0]) || !c.isRetained(tableOf(dropped[0])) {
			t.Errorf("table %d has the name", c.idOf("t"))
		}
		c.wantUndropped(dropped...)
	})
}

func TestReplacedReplicaOnOldDisksIsKept(t *testing.T) {
	for name, replace := range map[string]func(*scenario, uint64){
		"split":      func(c *scenario, id uint64) { c.run(split(id)) },
		"merge":      func(c *scenario, id uint64) { c.run(merge(id)) },
		"two splits": func(c *scenario, id uint64) { c.run(split(c.run(split(id)).GetTargetRegionIds()[0])) },
		"move":       func(c *scenario, id uint64) { c.run(migrate(id, 1, 2)) },
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
				region := c.table("t", 2, 1)[0]
				c.join()
				images := c.images()
				replace(c, region)
				c.eventually("the replica is dropped", func() bool { return !c.node(1).has(region) })
				newest := c.images()
				c.rollBack(tableOf(region), images, time.Second)
				c.changeLeader()
				c.awaitStatus("node 1 keeps a replaced replica", "metasrv rebuild")
				c.wantRefused(removeNode(1, true, false), lastReplica)

				newest[c.node(1)].replicas[region] = c.node(1).backup().replicas[region]
				c.rollBack(tableOf(region), newest, 0)
				c.eventually("the replica is dropped on evidence", func() bool { return !c.node(1).has(region) })
			})
		})
	}
}

func TestDropInQuarantineKeepsAWaitingTable(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		archive := c.table("t", 1, 1)[0]
		backup := c.backUp()
		c.alter("t", schema.RenameTable("archive"))
		c.node(1).kill()
		c.restoreFrom(backup)
		c.retain("t", 0)
		c.node(1).start()
		c.confirm(false)
		c.wantUndropped(archive)
	})
}

func TestReplicaWithAnUncomparedSchemaExpiresNothing(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		region, n := c.table("t", 1, 2)[0], c.node(1)
		wantExpiry := func(want bool) {
			time.Sleep(lease)
			if _, got := n.process.keeper.ExpiryTime(metasrv.RegionID(region), 0, time.Now()); got != want {
				c.t.Errorf("rows may expire: %t, want %t", got, want)
			}
		}
		wantExpiry(true)
		n.change(func() { n.full = true })
		wantExpiry(false)
		time.Sleep(waitLimit) // it leaves the in-sync set
		c.node(2).kill()
		n.change(func() { n.full = false })
		c.restoreFrom(c.backUp())
		wantExpiry(false)
	})
}

// The advice of the status must work.
func TestRestoreServesTheKeptReplicas(t *testing.T) {
	for _, rebuild := range []bool{false, true} {
		runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
			region := c.table("t", 1, 2)[0]
			backup, images := c.backUp(), c.images()
			c.run(split(region))
			c.rollBack(tableOf(region), images, time.Second)
			if c.awaitStatus("keeps a replaced replica"); rebuild {
				backup = machine.NewEmptyView(memory.ClusterID)
			}
			c.restoreFrom(backup)
			c.awaitLeases(region)
		})
	}
}

func TestUnlistedReplicaIsNotDroppedYet(t *testing.T) {
	for _, countsOnly := range []bool{false, true} {
		runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
			region, other, n := c.table("t", 1, 1)[0], c.table("u", 1, 1)[0], c.node(1)
			isGone := func() bool { return catalog.TableValue(c.quorum.View(), metasrv.TableID(tableOf(region))) == nil }
			n.change(func() { n.readOnly, n.full, n.countsUnlisted = true, true, countsOnly })
			time.Sleep(interval)
			c.dropTable("t")
			if time.Sleep(10 * interval); isGone() {
				t.Error("the drop counts as done, but the files are there")
			}
			c.awaitStatus("1 dropped table", "disk takes no writes")
			n.change(func() { n.readOnly = false })
			c.eventually("the full node drops the replica", func() bool { return !n.has(region) })
			n.change(func() { n.full = false })
			c.eventually("the table is gone", isGone)
			c.awaitWrites(other)
		})
	}
}

func TestFullNodesHandOverTruncateAndMove(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		regions, moved := c.table("t", 2, 2), c.table("u", 1, 1)[0]
		first := c.leaderOf(moved)
		first.change(func() { first.onReserve, c.neverShrink = true, false })
		c.eventually("the other node leads", func() bool { return c.ledBy(regions)[first.id] == 0 })
		c.awaitWrites(regions...)
		c.awaitStatus("1 region can't be written")
		c.awaitStatus("is full, so it refuses rows")
		c.run(migrate(moved, 0, 0))
		c.eventually("the moved replica is dropped", func() bool { return !first.has(moved) })

		second := c.leaderOf(moved)
		second.change(func() { second.onReserve = true })
		c.run(truncate("t"))
		c.eventually("the truncated rows are dropped", func() bool { return !slices.ContainsFunc(regions, c.anyNodeHas) })
		first.change(func() { first.onReserve, second.onReserve = false, false })
		c.awaitTidy(regions[0])
	})
}

func TestUndropUnderAnotherNameWaitsForTheNewestSchema(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		c.alter("t", addField("a"))
		backup := c.backUp()
		c.alter("t", addField("b"))
		c.node(1).kill()
		c.restoreFrom(backup)
		c.confirm(false)
		_, renamed := c.rename("t", "u")
		c.retain("t", time.Hour)
		_, undropped := c.operator.Router().Undrop(c.ctx, &metasrvpb.UndropRequest{TableId: tableOf(region), NewTableName: "u"})
		if !errors.Is(renamed, metasrv.ErrSchemaNotRestored) || !errors.Is(undropped, metasrv.ErrSchemaNotRestored) {
			t.Errorf("the rename returns %v, and the undrop %v", renamed, undropped)
		}
		c.node(1).start()
		c.wantUndropped(region)
		c.wantFields("t", "a#3 b#4")
	})
}

func TestAbandonedTruncationIsRolledBack(t *testing.T) {
	giveUp := func(c *scenario) { _ = c.truncateFor("t", time.Second) }
	for name, abandon := range map[string]func(*scenario){
		"the caller gives up": giveUp,
		"metasrv fails too": func(c *scenario) {
			giveUp(c)
			c.changeLeader()
		},
		"nobody waits, and metasrv fails": func(c *scenario) {
			c.start(truncate("t"))
			c.changeLeader()
		},
		"nobody waits, and the metasrv leader is paused": func(c *scenario) {
			_, resume := c.stopAfter(stepCopy, truncate("t"))
			time.AfterFunc(detachedTruncationTime, resume)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
				region, n := c.table("t", 1, 1)[0], c.node(1)
				n.change(func() { n.misses = allInstructions })
				abandon(c)
				time.Sleep(2 * writePause)
				n.change(func() { n.misses = nil })
				c.within(2*time.Minute, "the procedure ends", func() bool { return c.procedure(1).GetEndedAtMs() != 0 })
				if c.awaitTidy(region)[0] != region {
					t.Error("the table was truncated")
				}
			})
		})
	}
}

func TestAwaitedTruncationOutlastsTheMetasrvLeader(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		region, n := c.table("t", 1, 1)[0], c.node(1)
		n.change(func() { n.misses = allInstructions })
		time.AfterFunc(time.Second, func() {
			c.changeLeader()
			n.change(func() { n.misses = nil })
		})
		if err := c.truncateFor("t", waitLimit); err != nil || c.awaitTidy(region)[0] == region {
			t.Errorf("the table was not truncated: %v", err)
		}
	})
}

// checkExpiry fails the test if rows would expire.
func TestOneWrongClockExpiresNothing(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		c.table("t", 2, 2)
		a, b := c.node(1), c.node(2)
		a.kill()
		a.change(func() { a.expiresRows = true })
		a.start()
		a.change(func() { a.clockOffset, b.leaderClockOffset = 40*24*time.Hour, 40*24*time.Hour })
		c.awaitStatus("the clock of node 1 is 960h0m0s ahead")
		a.change(func() { a.clockOffset = 0 })
		c.awaitCleanStatus()
		a.change(func() { a.corrupt = func(r *metasrvpb.HeartbeatRequest) { r.NodeStat.ExpiryError = "no luck" } })
		c.awaitStatus("node 1 keeps failing to delete expired rows: no luck")
	})
}
