package regionsim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/moves"
)

// awaitReplicated waits until each region is served and has exactly the given number of replicas.
// All of them must be in sync, and none on the excluded node.
func (c *scenario) awaitReplicated(regions []uint64, replicas int, excluded uint64) {
	c.t.Helper()
	for _, region := range regions {
		c.eventually(fmt.Sprintf("region %d has %d replicas, none on node %d", region, replicas, excluded), func() bool {
			got := c.layout(region)
			return len(got.inSync) == replicas && len(got.others) == 0 && !slices.Contains(got.inSync, excluded) && c.node(got.leader).hasLease(region)
		})
	}
}

// The replicas of a node that is silent for long must be rebuilt on other nodes. If the disk of a
// node is replaced, the lost replicas may be rebuilt on any node.
func TestRepair(t *testing.T) {
	runScenario(t, 4, repairing, func(t *testing.T, c *scenario) {
		regions := c.table("a", 3, 3)
		c.node(1).kill()
		c.awaitReplicated(regions, 3, 1)
		c.node(2).mount(newDisk("new"))
		for _, region := range regions {
			c.eventually(fmt.Sprintf("node 2 has a replica of region %d again", region), func() bool { return c.node(2).has(region) })
		}
		c.awaitReplicated(regions, 3, 1)
		c.eventually("all repairs have ended", func() bool { return len(c.procedures(&metasrvpb.ListProceduresRequest{})) == 0 })
		reasons := map[string]bool{}
		for _, p := range c.procedures(&metasrvpb.ListProceduresRequest{Ended: true}) {
			if p.GetState() != done {
				t.Errorf("a repair ended as %v", p)
			}
			reasons[p.GetReason()] = true
		}
		if !reasons["node 2 came back with other storage"] {
			t.Errorf("the reasons are %v", reasons)
		}
	})
}

// A replica whose files were deleted must be rebuilt.
func TestRepairOfWhatANodeDoesNotHave(t *testing.T) {
	runScenario(t, 2, repairing, func(_ *testing.T, c *scenario) {
		region := c.table("a", 1, 2)[0]
		_, followers, _ := c.roles(region)
		n := followers[0]
		lost := n.replicaID(region)
		n.lose(region)
		c.eventually("another replica is in sync", func() bool { return n.has(region) && n.replicaID(region) != lost && c.inSync(region, n) })
	})
}

// In maintenance mode, no repairs begin. After maintenance they must begin.
func TestMaintenanceStopsRepairs(t *testing.T) {
	runScenario(t, 3, repairing, func(t *testing.T, c *scenario) {
		regions := c.table("a", 3, 2)
		if c.leaderOf(regions[0]).id == 1 {
			c.run(transfer(regions[0], 0))
		}
		c.configure(beginMaintenance("new switches"))
		c.node(1).kill()
		time.Sleep(repairing.repairAfter + 3*moves.RepairPeriod)
		if running := c.procedures(&metasrvpb.ListProceduresRequest{}); len(running) > 0 {
			t.Errorf("in maintenance there are %v", running)
		}
		c.configure(endMaintenance())
		c.awaitReplicated(regions, 2, 1)
	})
}

// Nodes die one after the other. Each dies after the replicas of the previous node were rebuilt.
// The replicas of the third node must be rebuilt too, because the first two nodes have no replicas
// left.
func TestNodesThatHaveNothingStopNoRepairs(t *testing.T) {
	runScenario(t, 5, repairing, func(t *testing.T, c *scenario) {
		regions := c.table("a", 3, 2)
		for _, dead := range c.nodes[:2] {
			dead.kill()
			c.awaitReplicated(regions, 2, dead.id)
		}
		// Failover remembers each failure for a minute. So the replicas of a node are rebuilt at
		// once only if the node leads no regions.
		third := c.node(3)
		for _, region := range regions {
			if c.leaderOf(region) == third {
				c.run(transfer(region, 0))
			}
		}
		if !slices.ContainsFunc(regions, func(r uint64) bool { return c.inSync(r, third) }) {
			t.Fatal("node 3 has nothing to rebuild")
		}
		third.kill()
		c.awaitReplicated(regions, 2, third.id)
	})
}

// Node 1 dies. Node 5 is new and empty, so repairs choose it first, but it can't take replicas.
// Nodes 2 to 4 must take them.
func TestNodeThatTakesNoReplicasStopsNoRepairs(t *testing.T) {
	suite.Simulation(t)
	for name, bad := range map[string]func(*datanode){
		"it makes none":       func(n *datanode) { n.misses = newReplicas },
		"they don't catch up": func(n *datanode) { n.stalled = true },
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 4, repairing, func(_ *testing.T, c *scenario) {
				had := slices.DeleteFunc(c.table("t", 12, 2), func(region uint64) bool { return !c.inSync(region, c.node(1)) })
				c.join(bad)
				c.bringDown(c.node(1))
				time.Sleep(3 * repairing.downAfter) // the time that a node gets to create a replica
				c.awaitReplicated(had, 2, 1)
			})
		})
	}
}

// A follower never catches up, although its node is live. Another node must get the replica.
func TestFollowerThatNeverCatchesUpIsReplaced(t *testing.T) {
	runScenario(t, 4, repairing, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 1, 3)
		_, followers, _ := c.roles(regions[0])
		c.fallBehind(regions[0], followers[0])
		c.awaitReplicated(regions, 3, followers[0].id)
	})
}

// A table needs more datanodes than there are, so its procedure waits for another node. Meanwhile a
// node comes back with an empty disk. It must get its replicas again.
func TestTableIsRepairedWhileItWaitsForMoreNodes(t *testing.T) {
	runScenario(t, 3, repairing, func(_ *testing.T, c *scenario) {
		regions, n := c.table("a", 3, 2), c.node(2)
		c.start(setReplicas("a", 4))
		c.awaitReplicated(regions, 3, 0)
		n.mount(newDisk("new"))
		for _, region := range regions {
			c.eventually("the node has its replica again", func() bool { return n.has(region) && c.inSync(region, n) })
		}
		c.join()
		c.awaitReplicated(regions, 4, 0)
	})
}

// A replica that waits for its move is not missing. If another one were added on a less busy node,
// the region would keep a replica too many.
func TestRepairThatWaitsAddsNoReplica(t *testing.T) {
	s := &schedule{latency: time.Millisecond, timeouts: repairing, zones: []string{"b", "b", "a", "a", "a", "a", "a"}}
	for _, problem := range problemsOf(t, s, 7, func(t *testing.T, c *scenario) {
		regions := c.table("t", 16, 2)
		c.awaitWrites(regions...)
		c.bringDown(c.node(1))
		for _, region := range regions {
			c.eventually("the replica has left node 1", func() bool {
				l := c.layout(region)
				return len(l.others) == 0 && !slices.Contains(l.inSync, 1)
			})
			if l := c.layout(region); len(l.inSync) != 2 || l.inSync[0] != 2 {
				t.Errorf("region %d is on nodes %v, want node 2 and one node of zone a", region, l.inSync)
			}
		}
	}) {
		t.Error(problem)
	}
}

func TestStatusTellsWhenRepairBeginsAndWhatStopsIt(t *testing.T) {
	runShrinking(t, 2, timeouts{defaults.suspectAfter, defaults.downAfter, 10 * time.Minute}, func(t *testing.T, c *scenario) {
		regions := c.table("t", 2, 2)
		c.bringDown(c.node(1))
		c.awaitStatus("short of complete replicas", "first start another datanode", "The repair needs another datanode")
		if c.statusSays("node drain") {
			t.Errorf("a drain is advised: %v", c.healthStatus().Problems)
		}
		c.start(drain(1))
		c.awaitStatus("the drain of node 1 can't finish", "metactl node undrain 1")
		must(c.api().UndrainNode(c.ctx, &metasrvpb.UndrainNodeRequest{NodeId: 1}))(c)
		time.Sleep(interval)

		spare := c.join(func(n *datanode) { n.stalled = true })
		const begins = "The repair of 2 replicas begins by itself in about 10 minutes, and will take less than a minute"
		c.awaitStatus(begins, "metactl node drain 1")
		if _, page := c.get("/ui/"); !contains(string(page), begins) {
			t.Errorf("the console doesn't tell of the repair: %s", page)
		}
		c.configure(beginMaintenance("a test"))
		c.awaitStatus("No repair starts, because maintenance mode is on", "metactl maintenance off")
		c.configure(endMaintenance())
		id := c.start(drain(1))
		c.awaitStatus("The repair is under way, has 2 replicas left")
		spare.change(func() { spare.stalled = false })
		c.wantEndState(id, done)
		c.awaitReplicated(regions, 2, 1)
	})
}

// No term lasts as long as the repair delay.
func TestRepairTimersOutlastTerms(t *testing.T) {
	suite.Simulation(t)
	for name, harm := range map[string]func(*datanode){
		"dead":       (*datanode).kill,
		"no reports": func(n *datanode) { n.change(func() { n.collectFails = true }) },
		"stalled":    func(n *datanode) { n.change(func() { n.stalled = true }) },
		"slow disk":  func(n *datanode) { n.suffer(diskIsSlow, 0) },
	} {
		runShrinking(t, 4, timeouts{defaults.suspectAfter, defaults.downAfter, 2 * time.Minute}, func(t *testing.T, c *scenario) {
			region := c.table("t", 1, 2)[0]
			_, followers, _ := c.roles(region)
			harm(followers[0])
			for minute := range 5 {
				time.Sleep(time.Minute)
				if _, now, _ := c.roles(region); minute == 0 && now[0] != followers[0] || minute == 4 && now[0] == followers[0] {
					t.Errorf("%s: after %d minutes, the region is %+v", name, minute+1, c.layout(region))
				}
				c.changeLeader()
			}
		})
	}
}

// wantVerification verifies a region, and calls meanwhile during the hashes. The result must have
// all parts.
func (c *scenario) wantVerification(region uint64, meanwhile func(), parts ...string) {
	c.t.Helper()
	regions := must(c.api().VerifyRegions(c.ctx, &metasrvpb.VerifyRegionsRequest{RegionIds: []uint64{region}}))(c).Regions
	meanwhile()
	c.eventually("the verification ends", func() bool {
		regions = must(c.api().CheckVerification(c.ctx, &metasrvpb.CheckVerificationRequest{Regions: regions}))(c).Regions
		return regions[0].Result != metasrvpb.RegionVerification_RESULT_PENDING
	})
	if !contains(regions[0].String(), parts...) {
		c.t.Errorf("got %v, want %q", regions[0], parts)
	}
}

func TestDifferentReplicaIsNamedUntilItIsRebuilt(t *testing.T) {
	runShrinking(t, 3, repairingLate, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		c.wantVerification(region, c.changeLeader, "RESULT_EQUAL")
		odd := c.leaderOf(region)
		c.wantVerification(region, func() { odd.change(func() { odd.disk.replicas[region].corruption = 1 }) }, "RESULT_DIFFERENT", "differs:")
		c.changeLeader()
		c.awaitStatus(fmt.Sprintf("on node %d differs", odd.id), fmt.Sprintf("metactl region remove-replica 1024/0 --node %d", odd.id))
		c.awaitProblem(fmt.Sprintf("on node %d differs", odd.id))
		c.run(remove(region, odd.id))
		c.awaitReplicated([]uint64{region}, 3, 0)
		c.awaitCleanStatus()
		c.wantVerification(region, func() {}, "RESULT_EQUAL")
	})
}

func TestVerificationNamesWhatItCannotCompare(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		n := followers[0]
		c.wantVerification(region, n.kill, "RESULT_INCOMPLETE", fmt.Sprintf("node %d", n.id))
		n.start()
		c.awaitReplicated([]uint64{region}, 3, 0)
		leader.kill()
		c.wantVerification(region, func() {}, "RESULT_INCOMPLETE", "has not responded")
		leader.change(func() { asOldRelease(leader) })
		leader.start()
		c.awaitReplicated([]uint64{region}, 3, 0)
		c.wantVerification(region, func() {}, "RESULT_INCOMPLETE", "too old")

		for want, ids := range map[refusal][]uint64{invalid("region_ids"): nil, notFound("REGION_NOT_FOUND"): {region + 1}} {
			if _, err := c.api().VerifyRegions(c.ctx, &metasrvpb.VerifyRegionsRequest{RegionIds: ids}); refusalOf(err) != want {
				t.Errorf("regions %v: got %v, want %v", ids, err, want)
			}
		}
	})
}
