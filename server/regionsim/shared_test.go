package regionsim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

// joinShared starts datanodes of the cluster's shared store, and waits until they are live.
func (c *scenario) joinShared(count int) []*sharedNode {
	c.t.Helper()
	return c.joinStore(&c.shared.store, count)
}

func (c *scenario) joinStore(store *storetest.Memory, count int) (nodes []*sharedNode) {
	c.t.Helper()
	for range count {
		n := c.addSharedNode(store)
		c.eventually("the datanode is live", func() bool {
			resp, _ := c.api().GetNode(c.ctx, &metasrvpb.GetNodeRequest{NodeId: n.id})
			return resp.GetNode().GetState() == metasrvpb.NodeState_NODE_STATE_LIVE
		})
		nodes = append(nodes, n)
	}
	return nodes
}

func (c *scenario) sharedTable(name string, regions uint32) []*sharedRegion {
	c.t.Helper()
	created := must(c.createSharedTable(sharedTable(name, regions)))(c)
	c.awaitSharedWrites()
	return created
}

// awaitSharedWrites waits until each shared region is written, and returns how long that took.
func (c *scenario) awaitSharedWrites() time.Duration {
	c.t.Helper()
	began := time.Now()
	time.Sleep(writePause)
	c.eventually("all shared regions are written", func() bool { return len(c.unwrittenShared(time.Since(began)-writePause/2)) == 0 })
	return time.Since(began)
}

func (g *sharedRegion) node() *sharedNode {
	n, _ := g.owner()
	return n
}

func ownedBy(n *sharedNode, regions []*sharedRegion) int {
	return len(slices.DeleteFunc(slices.Clone(regions), func(g *sharedRegion) bool { return g.node() != n }))
}

// longestGapDuring returns the longest time for which do has left one of regions without writes.
func (c *scenario) longestGapDuring(regions []*sharedRegion, do func()) (longest time.Duration) {
	c.t.Helper()
	c.locked(func() {
		for _, g := range regions {
			g.longestGap = 0
		}
	})
	do()
	c.awaitSharedWrites()
	c.locked(func() {
		for _, g := range regions {
			longest = max(longest, g.longestGap)
		}
	})
	return longest
}

func TestSharedRegionsFailOverWithinALease(t *testing.T) {
	runScenario(t, 1, defaults, func(t *testing.T, c *scenario) {
		nodes := c.joinShared(3)
		regions := c.sharedTable("t", 6)
		if failures := c.stats().GetDatanodeFailures(); failures != 2 {
			t.Errorf("three nodes of a store tolerate %d failures", failures)
		}
		if gap := c.longestGapDuring(regions, nodes[0].kill); gap < lease-interval || gap > lease+time.Second {
			t.Errorf("the regions were not written for %s, want a lease of %s", gap, lease)
		}
		if a, b := ownedBy(nodes[1], regions), ownedBy(nodes[2], regions); a != 3 || b != 3 {
			t.Errorf("the other nodes own %d and %d regions", a, b)
		}
		c.wantEvents(ofKind("failover"), "failed over from node 101")
	})
}

func TestSharedRegionsOutliveAllTheirDatanodes(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		old := c.joinShared(3)
		c.sharedTable("t", 4)
		for _, n := range old {
			n.kill()
		}
		c.awaitStatus("4 regions can't be written", "Start any datanode that reaches it")
		c.awaitProblem("start a datanode that reaches shared store")
		if stats := c.stats(); stats.LostRegions+stats.ShortRegions != 0 {
			t.Errorf("shared regions are lost, or short of replicas: %v", stats)
		}
		c.joinShared(1)
		c.awaitSharedWrites()
		time.Sleep(defaults.downAfter)
		for _, n := range old {
			c.run(removeNode(n.id, true, false))
		}
		c.awaitCleanStatus()
	})
}

// A restarted process must not open the epoch of the previous one, which may still be running.
func TestRestartedOwnerGetsItsRegionsInANewEpoch(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		n := c.joinShared(2)[0]
		regions := c.sharedTable("t", 4)
		c.configure(beginMaintenance("upgrade"))
		g := regions[slices.IndexFunc(regions, func(g *sharedRegion) bool { return g.node() == n })]
		_, before := g.owner()
		n.kill()
		n.start()
		c.awaitSharedWrites()
		if _, after := g.owner(); after.LeaderEpoch <= before.LeaderEpoch || after.ReplicaId == before.ReplicaId || ownedBy(n, regions) != 2 {
			t.Errorf("the route went from %v to %v, and the node owns %d regions", before, after, ownedBy(n, regions))
		}
		n.kill()
		c.awaitStatus("2 regions can't be written", "metactl maintenance status")
		c.configure(endMaintenance())
		c.awaitSharedWrites()
	})
}

func TestSharedRegionsReturnToNodesThatKeepCrashing(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		nodes := c.joinShared(2)
		regions := c.sharedTable("t", 2)
		for range 6 {
			gap := c.longestGapDuring(regions, func() {
				for _, n := range nodes {
					n.kill()
					n.start()
				}
			})
			if gap > lease+time.Second {
				t.Fatalf("the regions were not written for %s", gap)
			}
		}
		c.awaitStatus("keeps crashing")
	})
}

func TestLateCallsOfAFormerOwnerChangeNothing(t *testing.T) {
	for _, op := range []storetest.Op{storetest.Create, storetest.Delete} {
		t.Run(string(op), func(t *testing.T) {
			runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
				c.joinShared(2)
				if !c.arriveLate(c.sharedTable("t", 1)[0].node(), op) {
					t.Fatal("no call has arrived after a failover and a garbage collection")
				}
				c.checkSharedHealed()
			})
		})
	}
}

func TestDrainOfSharedRegionsCopiesNothing(t *testing.T) {
	runScenario(t, 1, defaults, func(t *testing.T, c *scenario) {
		n := c.joinShared(1)[0]
		regions := c.sharedTable("t", 40)
		id := c.start(drain(n.id))
		c.awaitBlocked(id, "without shared store")
		others := c.joinShared(2)
		if gap := c.longestGapDuring(regions, func() { c.wantEndState(id, done) }); gap >= time.Second {
			t.Errorf("a write has waited for %s", gap)
		}
		if a, b := ownedBy(others[0], regions), ownedBy(others[1], regions); a+b != 40 || min(a, b) < 16 {
			t.Errorf("the other nodes own %d and %d regions", a, b)
		}
		c.eventually("the node has closed its regions", func() bool { return n.current().keeper.Stats().Led == 0 })
		c.run(removeNode(n.id, false, false))

		if gap := c.longestGapDuring(regions, others[0].terminate); gap >= time.Second {
			t.Errorf("a write has waited for %s during an orderly stop", gap)
		}
	})
}

// The owner is cut off, and so never confirms its demotion.
func TestSharedMoveWaitsForTheLeaseOfItsOwner(t *testing.T) {
	runScenario(t, 0, neverDown, func(t *testing.T, c *scenario) {
		c.joinShared(2)
		g := c.sharedTable("t", 1)[0]
		c.configure(beginMaintenance("no failover"))
		from := g.node()
		from.cutOff(true)
		c.run(transfer(uint64(g.id), 0))
		if c.awaitSharedWrites(); g.node() == from {
			t.Error("the region has not moved")
		}
	})
}

func TestCancelledSharedMoveReopensTheRegion(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		c.joinShared(2)
		g := c.sharedTable("t", 1)[0]
		from := g.node()
		id, resume := c.stopAfter(metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_DEMOTION, migrate(uint64(g.id), 0, 0))
		time.Sleep(interval)
		c.cancel(id)
		resume()
		c.wantEndState(id, cancelled)
		if c.awaitSharedWrites(); g.node() != from {
			t.Error("the region has moved")
		}
	})
}

func TestNothingMovesWhileNoNodeReachesTheStore(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		nodes := c.joinShared(3)
		regions := c.sharedTable("t", 3)
		c.setStoreDown(true)
		c.awaitStatus("fails or is slow for 3 of its 3 datanodes", errStoreDown.Error(), "metasrv moves nothing")
		c.awaitStatus("3 regions can't be written")
		owners := func() []*sharedNode { return []*sharedNode{regions[0].node(), regions[1].node(), regions[2].node()} }
		before, id := owners(), c.start(drain(nodes[0].id))
		nodes[1].kill()
		if time.Sleep(2 * time.Minute); !slices.Equal(owners(), before) {
			t.Error("regions have moved")
		}
		c.setStoreDown(false)
		c.wantEndState(id, done)
		c.awaitSharedWrites()
	})
}

func TestRegionsLeaveANodeThatCantReachTheStore(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		n := c.joinShared(2)[0]
		regions := c.sharedTable("t", 4)
		c.locked(func() { n.storeDown = true })
		c.awaitStatus("node 101 can't use its shared store", "Other datanodes reach the store")
		if c.awaitSharedWrites(); ownedBy(n, regions) != 0 {
			t.Errorf("the node owns %d regions", ownedBy(n, regions))
		}
		if v := c.checkStop(102); v.Ok || !contains(v.Reasons[0], "4 regions would have no datanode that reaches the shared store") {
			t.Errorf("the stop of the last working node: %v", v)
		}
		c.locked(func() { n.storeDown = false })
		c.eventually("the other node may stop", func() bool { return c.checkStop(102).Ok })
	})
}

// The next owner of a large region would need as long as this one.
func TestSlowOpeningIsNeverStartedOver(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		c.joinShared(1)
		g := c.sharedTable("t", 1)[0]
		slow := c.joinShared(1)[0]
		c.locked(func() { slow.openDelay = 10 * time.Minute })
		id := c.start(migrate(uint64(g.id), 0, slow.id))
		c.awaitStatus("1 region can't be written", "Wait until node 102 has opened")
		time.Sleep(4 * time.Minute)
		c.changeLeader()
		c.awaitStatus("1 region can't be written")
		time.Sleep(6 * time.Minute)
		if c.wantEndState(id, done); g.node() != slow || c.awaitSharedWrites() > time.Second {
			t.Error("the opening was given up")
		}
	})
}

func TestFailingOpeningIsRetriedWithBackoff(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		nodes := c.joinShared(2)
		g := c.sharedTable("t", 1)[0]
		setErr := func(err error) { c.locked(func() { nodes[0].openErr, nodes[1].openErr = err, err }) }
		setErr(errors.New("unknown file format"))
		c.wantEndState(c.start(migrate(uint64(g.id), 0, 0)), metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED)
		c.awaitStatus("1 region can't be written", "Fix the error that it reports")
		c.awaitProblem("unknown file format")
		_, before := g.owner()
		time.Sleep(5 * time.Minute)
		if _, after := g.owner(); after.LeaderEpoch > before.LeaderEpoch+15 {
			t.Errorf("the region went from epoch %d to %d", before.LeaderEpoch, after.LeaderEpoch)
		}
		setErr(nil)
		time.Sleep(10 * time.Second)
		c.awaitSharedWrites()
	})
}

func TestTablesStayInTheirStores(t *testing.T) {
	runScenario(t, 2, defaults, func(t *testing.T, c *scenario) {
		if _, err := c.createSharedTable(sharedTable("early", 1)); !errors.Is(err, metasrv.ErrNoLiveDatanode) {
			t.Errorf("without a store: %v", err)
		}
		own := c.joinShared(1)[0]
		g, local := c.sharedTable("t", 1)[0], c.table("local", 4, 2)
		other := c.joinStore(&storetest.Memory{}, 1)[0]
		if _, err := c.createSharedTable(sharedTable("u", 1)); !contains(fmt.Sprint(err), "shared_store_id", "several stores") {
			t.Errorf("with two stores: %v", err)
		}
		for _, request := range []*metasrvpb.StartProcedureRequest{
			migrate(uint64(g.id), 0, 1), migrate(uint64(g.id), 0, other.id), migrate(local[0], 0, own.id), add(local[0], other.id),
		} {
			c.wantRefused(request, precondition("NODE_LACKS_ABILITY"))
		}
		own.kill()
		if time.Sleep(waitLimit); g.node() != own {
			t.Errorf("node %d of another store has got the region", g.node().id)
		}
	})
}

func TestSharedStorageRefusesByName(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		c.joinShared(2)
		g := c.sharedTable("t", 2)[0]
		for feature, change := range map[string]func(*metasrvpb.CreateRequest){
			"replicas":             func(r *metasrvpb.CreateRequest) { r.Replicas = 2 },
			"min_in_sync_replicas": func(r *metasrvpb.CreateRequest) { r.MinInSyncReplicas = 2 },
			"unclean_failover":     unclean,
			"group":                func(r *metasrvpb.CreateRequest) { r.Group = "g" },
		} {
			request := sharedTable("u", 1)
			change(request)
			if _, err := c.operator.Router().Create(c.ctx, request); !contains(fmt.Sprint(err), feature, "shared storage") {
				t.Errorf("%s: %v", feature, err)
			}
		}
		region := uint64(g.id)
		for _, test := range []struct {
			feature string
			request *metasrvpb.StartProcedureRequest
		}{
			{"further replicas", add(region, 0)}, {"further replicas", setReplicas("t", 2)},
			{"removing the only replica", remove(region, g.node().id)}, {"truncate", truncate("t")},
			{"split", &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_SplitRegion{SplitRegion: &metasrvpb.SplitRegion{RegionId: region}}}},
		} {
			if _, err := c.api().StartProcedure(c.ctx, test.request); !contains(fmt.Sprint(err), test.feature, "shared storage") {
				t.Errorf("%s: %v", test.feature, err)
			}
		}
		recoveries := must(c.api().RecoverRegions(c.ctx, &metasrvpb.RecoverRegionsRequest{RegionIds: []uint64{region}, RecreateEmpty: true}))(c)
		if !recoveries.Regions[0].NotNeeded {
			t.Errorf("recovery: %v", recoveries)
		}
		if _, err := c.createTable(clienttest.HashTable("local", 1, 0)); !contains(fmt.Sprint(err), "2 only for tables on shared storage") {
			t.Errorf("a local table: %v", err)
		}
	})
}

// objectsOf returns the keys of a table's data and definitions.
func (c *scenario) objectsOf(table metasrv.TableID) []string {
	prefixes := tablePrefixes(table)
	return slices.Concat(c.shared.store.Keys(prefixes[0]), c.shared.store.Keys(prefixes[1]))
}

func (c *scenario) awaitPurge(table metasrv.TableID) {
	c.t.Helper()
	c.eventually("only the tombstone is left, and no record", func() bool {
		return len(c.objectsOf(table)) == 1 && catalog.TableValue(c.quorum.View(), table) == nil
	})
}

func TestPurgeWaitsForANodeOfTheStore(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		n := c.joinShared(1)[0]
		retained, dropped := c.sharedTable("retained", 2)[0].id.Table(), c.sharedTable("dropped", 2)[0].id.Table()
		c.configure(setDropRetention(time.Hour))
		must(c.operator.Router().Delete(c.ctx, &metasrvpb.DeleteRequest{TableName: clienttest.TableName("retained")}))(c)
		n.kill()
		time.Sleep(defaults.downAfter + interval)
		if err := c.purgeShared(dropped); err != nil {
			t.Fatal(err)
		}
		c.awaitStatus("the objects of 1 dropped table can't be deleted yet", "no datanode reaches its store")
		n.start() // it confirms that it has no region of the table
		c.changeLeader()
		c.awaitPurge(dropped)
		if !c.undrop(uint64(retained)) {
			t.Error("the retained table is gone")
		}
		c.awaitSharedWrites()
		c.awaitCleanStatus()
	})
}

func TestRestoreBringsSharedTablesBack(t *testing.T) {
	for _, rebuild := range []bool{false, true} {
		t.Run(fmt.Sprint("rebuild=", rebuild), func(t *testing.T) {
			runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
				old := c.joinShared(2)
				c.sharedTable("before", 2)
				dropped := c.sharedTable("dropped", 1)[0].id.Table()
				atCreation := c.backUpAtCreation()
				c.sharedTable("during", 2)
				backup := atCreation()
				c.quorum.executed.Store(nil)
				if rebuild {
					backup = machine.NewEmptyView(memory.ClusterID)
				}
				if err := c.purgeShared(dropped); err != nil {
					t.Fatal(err)
				}
				c.awaitPurge(dropped)
				c.sharedTable("dropped", 1)
				c.sharedTable("old name", 3)
				must(c.operator.Catalog().ChangeTable(c.ctx, &metasrvpb.ChangeTableRequest{
					TableName: clienttest.TableName("old name"), Changes: []*metasrvpb.TableChange{schema.RenameTable("after")},
				}))(c)
				c.awaitSharedWrites()
				old[0].kill()
				old[1].kill()

				c.restoreFrom(backup)
				(&fault{cluster: c.cluster}).upgrade() // real members raise the version of an empty state
				if !rebuild && !contains(c.restoreReport(), "any datanode that reaches shared store") {
					t.Errorf("the report is %s", c.restoreReport())
				}
				c.joinShared(1)
				c.awaitSharedWrites()
				c.confirm(false)
				c.wantTables("after", "before", "dropped", "during")
				time.Sleep(2 * time.Minute) // the deadline of a creation passes
				c.awaitSharedWrites()
			})
		})
	}
}

// The owner stores the committed definition before it opens a region. So a table that a restore
// can't find has taken no write.
func TestRestoreLosesOnlySharedTablesThatTookNoWrite(t *testing.T) {
	for _, from := range []string{"no backup", "a backup without the table", "a backup during its creation"} {
		t.Run(from, func(t *testing.T) {
			runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
				n := c.joinShared(1)[0]
				backups := map[string]*machine.View{"no backup": machine.NewEmptyView(memory.ClusterID), "a backup without the table": c.backUp()}
				c.sharedTable("written", 1)
				n.cutOff(true) // so it doesn't learn of the next commit
				atCreation := c.backUpAtCreation()
				unopened := must(c.createSharedTable(sharedTable("unopened", 1)))(c)[0]
				backups["a backup during its creation"] = atCreation()
				c.quorum.executed.Store(nil)
				time.Sleep(lease)

				c.restoreFrom(backups[from])
				(&fault{cluster: c.cluster}).upgrade()
				n.cutOff(false)
				c.awaitSharedWrites()
				c.confirm(false)
				c.wantTables("written")
				c.locked(func() {
					if len(unopened.acknowledged) > 0 {
						t.Errorf("the lost table has acknowledged %d writes", len(unopened.acknowledged))
					}
				})
				c.sharedTable("unopened", 1)
				c.wantTables("unopened", "written")
			})
		})
	}
}

func TestRestoreKeepsTheNamesOfSharedTables(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		n := c.joinShared(1)[0]
		ids := map[string]uint64{}
		for _, name := range []string{"a", "b", "retained", "undropped", "unstored"} {
			ids[name] = uint64(c.sharedTable(name, 2)[0].id.Table())
		}
		drop := func(name string) {
			must(c.operator.Router().Delete(c.ctx, &metasrvpb.DeleteRequest{TableName: clienttest.TableName(name)}))(c)
		}
		c.configure(setDropRetention(time.Hour))
		drop("undropped")
		backup := c.backUp()
		for _, names := range [][2]string{{"a", "x"}, {"b", "a"}, {"x", "b"}} {
			must(c.rename(names[0], names[1]))(c)
		}
		drop("retained")
		c.undrop(ids["undropped"])
		time.Sleep(lease)
		restore := func(want map[string]uint64) {
			t.Helper()
			c.restoreFrom(backup)
			time.Sleep(waitLimit)
			c.confirm(false)
			got := map[string]uint64{}
			for _, table := range must(c.operator.Catalog().ListTables(c.ctx, &metasrvpb.ListTablesRequest{}))(c).Tables {
				if table.State == metasrvpb.TableState_TABLE_STATE_PUBLIC {
					got[table.TableName.TableName] = table.Id
				}
			}
			if !maps.Equal(got, want) {
				t.Fatalf("the tables are %v, want %v: %s", got, want, c.restoreReport())
			}
		}
		restore(map[string]uint64{"a": ids["b"], "b": ids["a"], "undropped": ids["undropped"], "unstored": ids["unstored"]})

		n.kill() // so the backup is newer than the store
		must(c.rename("unstored", "renamed"))(c)
		backup = c.backUp()
		c.restoreFrom(backup)
		n.start()
		restore(map[string]uint64{"a": ids["b"], "b": ids["a"], "undropped": ids["undropped"], "renamed": ids["unstored"]})
		if !c.undrop(ids["retained"]) {
			t.Error("the retained table is gone")
		}
		c.awaitSharedWrites()
	})
}

func (c *scenario) wantTables(want ...string) {
	c.t.Helper()
	var names []string
	for _, table := range must(c.operator.Catalog().ListTables(c.ctx, &metasrvpb.ListTablesRequest{}))(c).Tables {
		names = append(names, table.TableName.TableName)
	}
	if slices.Sort(names); !slices.Equal(names, want) {
		c.t.Errorf("the tables are %q, want %q: %s", names, want, c.restoreReport())
	}
}

func TestWrongStoreDoesNotEndARestore(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		n := c.joinShared(1)[0]
		backup := c.backUp()
		c.sharedTable("t", 1)
		n.kill()
		c.restoreFrom(backup)
		for _, store := range []*storetest.Memory{{}, &c.shared.store} {
			c.locked(func() { n.store = store })
			n.start()
			time.Sleep(waitLimit)
			n.kill()
		}
		c.wantTables("t")
	})
}

func TestNewTablesWaitForTheListOfTheirStore(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		n := c.joinShared(1)[0]
		backup := c.backUp()
		c.sharedTable("t", 1)
		n.kill()
		c.restoreFrom(backup)
		time.Sleep(time.Minute)
		n.gate.Hold(func(call storetest.Call) bool { return call.Op == storetest.List && contains(call.Key, "/catalog/") })
		n.start()
		c.awaitStatus("tables may still be missing after the restore")
		if _, err := c.createSharedTable(sharedTable("t", 1)); !contains(fmt.Sprint(err), "still being restored") {
			t.Errorf("a creation during the listing: %v", err)
		}
		n.gate.Release()
		c.awaitSharedWrites()
		c.eventually("a table is created, in a new session", func() bool {
			_, err := c.createSharedTable(sharedTable("u", 1))
			return err == nil
		})
		c.wantTables("t", "u")
	})
}

func TestDamagedDefinitionHoldsNoOtherTableBack(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		c.joinShared(1)
		known := c.sharedTable("known", 1)[0].id.Table()
		backup := c.backUp()
		c.sharedTable("intact", 1)
		unknown := c.sharedTable("unknown", 1)[0].id.Table()
		c.locked(func() { c.shared.dropped[unknown] = true }) // its clients get no route
		for _, table := range []metasrv.TableID{known, unknown} {
			key := slices.Max(c.shared.store.Keys(tablePrefixes(table)[1]))
			if err := errors.Join(c.shared.store.Delete(c.ctx, []string{key}), c.shared.store.Create(c.ctx, key, []byte("damaged"))); err != nil {
				t.Fatal(err)
			}
		}
		c.restoreFrom(backup)
		time.Sleep(waitLimit)
		c.awaitSharedWrites()
		if c.wantTables("intact", "known"); !contains(c.restoreReport(), "is damaged") {
			t.Errorf("the report is %s", c.restoreReport())
		}
	})
}

func TestBlockedPurgeIsReportedUntilItsStoreIsRetired(t *testing.T) {
	runScenario(t, 1, defaults, func(t *testing.T, c *scenario) {
		n := c.joinShared(1)[0]
		table := c.sharedTable("t", 1)[0].id.Table()
		n.gate.Hold(func(call storetest.Call) bool { return call.Op == storetest.List })
		if err := c.purgeShared(table); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		c.awaitStatus("its purge has run for over 10m")
		n.kill()
		time.Sleep(defaults.downAfter + interval)
		c.run(removeNode(n.id, true, false))
		c.awaitCleanStatus()
	})
}

func TestNothingIsPurgedInQuarantine(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		c.joinShared(1)
		table := c.sharedTable("t", 1)[0].id.Table()
		c.restoreFrom(c.backUp())
		c.awaitTableState(uint64(metasrv.NewRegionID(table, 0)), tableUnchanged)
		if err := c.purgeShared(table); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(waitLimit); len(c.objectsOf(table)) < 3 {
			t.Errorf("the objects are %q", c.objectsOf(table))
		}
		c.confirm(false)
		c.awaitPurge(table)
	})
}

func TestSharedRegionsFollowRulesAndLoad(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 1, defaults, func(t *testing.T, c *scenario) {
		first := c.joinShared(1)[0]
		regions := c.sharedTable("t", 4)
		second := c.joinShared(1)[0]
		c.within(25*time.Minute, "each node owns half of the regions", func() bool { return ownedBy(second, regions) == 2 })
		c.setRule(true, fmt.Sprint(first.id%2))
		c.within(25*time.Minute, "the rule is met", func() bool { return ownedBy(first, regions) == 4 })
		if moves := c.procedures(&metasrvpb.ListProceduresRequest{Ended: true}); len(moves) != 4 {
			t.Errorf("the moves are %v", moves)
		}
	})
}
