package regionsim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxOutage is how long a servingFault may stop the writes of a region with a complete follower.
const maxOutage = 15 * time.Second

// runShrinking is like runScenario, but region leaders shrink their in-sync sets as in production.
func runShrinking(t *testing.T, nodes int, timeouts timeouts, test func(*testing.T, *scenario)) {
	t.Helper()
	runScenario(t, nodes, timeouts, func(t *testing.T, c *scenario) {
		c.mu.Lock()
		c.neverShrink = false
		c.mu.Unlock()
		test(t, c)
	})
}

// wantFullSpeed checks that no write to the regions waits, for some seconds.
func (c *scenario) wantFullSpeed(regions ...uint64) {
	c.t.Helper()
	before := map[uint64]int{}
	for _, region := range regions {
		before[region] = c.writes(region)
	}
	time.Sleep(40 * writePause)
	for _, region := range regions {
		if n := c.writes(region) - before[region]; n < 36 {
			c.t.Errorf("region %d got %d of 40 writes: %s", region, n, c.regionProblems())
		}
	}
}

// wantNoElection checks that the regions keep their epochs while do runs.
func (c *scenario) wantNoElection(regions []uint64, do func()) {
	c.t.Helper()
	before := map[uint64]uint64{}
	for _, region := range regions {
		before[region] = c.region(region).GetLeaderEpoch()
	}
	do()
	for _, region := range regions {
		if c.region(region).GetLeaderEpoch() != before[region] {
			c.t.Errorf("region %d got another leader", region)
		}
	}
}

var statusOfFault = map[servingFault]string{
	diskHangs: "the disk of node %d hangs", diskIsSlow: "the disk of node %d is slow", folderGone: "the disk of node %d fails",
	filesFail: "on node %d fails: input/output error", filesHang: "on node %d hangs", crashLoop: "node %d keeps crashing",
	filesAreSlow: "on node %d is slow", portClosed: "node %d is unreachable", cutFromPeers: "node %d is cut off",
}

// forEachServingFault runs a test with a table of two replicas. n leads the first region.
func forEachServingFault(t *testing.T, timeouts timeouts, test func(t *testing.T, c *scenario, fault servingFault, n *datanode, regions []uint64)) {
	for fault := range statusOfFault {
		if testing.Short() && fault != diskHangs && fault != cutFromPeers {
			continue
		}
		t.Run(string(fault), func(t *testing.T) {
			runShrinking(t, 3, timeouts, func(t *testing.T, c *scenario) {
				regions := c.table("t", 3, 2)
				test(t, c, fault, c.leaderOf(regions[0]), regions)
			})
		})
	}
}

func TestNodeThatCannotServeIsFailedOverAndNamed(t *testing.T) {
	forEachServingFault(t, noRepairs, func(t *testing.T, c *scenario, fault servingFault, n *datanode, regions []uint64) {
		n.suffer(fault, regions[0])
		if time.Sleep(maxOutage); fault == diskIsSlow || fault == filesAreSlow {
			time.Sleep(maxOutage)
		}
		c.wantFullSpeed(regions...)
		if want := fmt.Sprintf(statusOfFault[fault], n.id); c.leaderOf(regions[0]) == n || !c.statusSays(want) {
			t.Errorf("node %d leads, and the status is %q; want another leader, and %q", c.leaderOf(regions[0]).id, c.healthStatus().Problems, want)
		}
		if slices.ContainsFunc(c.table("new", 3, 2), n.has) {
			t.Error("the suspect got a replica of a new table")
		}
		n.suffer("", 0)
		c.eventually("the cluster is healthy", func() bool { return len(c.healthStatus().Problems) == 0 })
		c.within(time.Minute, "the probation ends", func() bool { return c.status(n).GetProblem() == "" })
		c.run(transfer(regions[0], n.id))
	})
}

func TestReplicasOfLastingSuspectsAreRebuilt(t *testing.T) {
	suite.Simulation(t)
	forEachServingFault(t, repairing, func(_ *testing.T, c *scenario, fault servingFault, n *datanode, regions []uint64) {
		n.suffer(fault, regions[0])
		time.Sleep(4 * time.Second)
		c.changeLeader()
		time.Sleep(maxOutage)
		c.awaitReplicated(regions[:1], 2, n.id)
	})
}

func TestSuspectIsDrained(t *testing.T) {
	forEachServingFault(t, noRepairs, func(_ *testing.T, c *scenario, fault servingFault, n *datanode, regions []uint64) {
		n.suffer(fault, regions[0])
		c.start(drain(n.id))
		time.Sleep(maxOutage)
		c.awaitReplicated(regions, 2, n.id)
		c.awaitWrites(regions...)
	})
}

// The follower lacks rows, so the suspect must keep its region, and serve it after the fault.
func TestSuspectKeepsTheLastCompleteReplica(t *testing.T) {
	for _, fault := range []servingFault{diskHangs, filesFail, portClosed} {
		t.Run(string(fault), func(t *testing.T) {
			runShrinking(t, 2, repairing, func(_ *testing.T, c *scenario) {
				region := c.table("t", 1, 2, unclean)[0]
				n, followers, _ := c.roles(region)
				c.fallBehind(region, followers[0])
				c.wantNoElection([]uint64{region}, func() {
					n.suffer(fault, region)
					c.awaitStatus(fmt.Sprintf(statusOfFault[fault], n.id))
					c.awaitStatus("1 region can't be written", fmt.Sprint("node ", n.id))
					c.join()
					time.Sleep(time.Minute)
					n.suffer("", 0)
					c.awaitWrites(region)
				})
			})
		})
	}
}

func TestOnlyReplicaLeavesASlowDisk(t *testing.T) {
	runShrinking(t, 3, repairing, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 1, 1)
		n := c.leaderOf(regions[0])
		n.suffer(diskIsSlow, 0)
		c.awaitReplicated(regions, 1, n.id)
	})
}

// The leader loses its path to both followers, and dies before or after the verdict.
func TestCutOffLeaderKeepsItsFollowersInSync(t *testing.T) {
	for lives := 2 * time.Second; lives < 10*time.Second; lives += 2100 * time.Millisecond {
		runShrinking(t, 6, noRepairs, func(t *testing.T, c *scenario) {
			region := c.table("t", 1, 3)[0]
			n, followers, _ := c.roles(region)
			time.Sleep(lives) // varies the phase of the pings
			n.change(func() { c.severed[pair(n.id, followers[0].id)], c.severed[pair(n.id, followers[1].id)] = true, true })
			time.Sleep(lives)
			if n.kill(); !c.inSync(region, followers[0]) || !c.inSync(region, followers[1]) {
				t.Fatalf("after %s, a healthy follower is out of sync", lives)
			}
			c.awaitWrites(region)
		})
	}
}

func TestNothingMovesWithoutOneFaultyNode(t *testing.T) {
	suite.Simulation(t)
	all := func(fault servingFault) func(*scenario) {
		return func(c *scenario) {
			for _, n := range c.nodes {
				n.suffer(fault, 0)
			}
		}
	}
	for name, test := range map[string]struct {
		cause  func(*scenario)
		status string
	}{
		"all disks are slow":      {all(diskIsSlow), ""},
		"all disks hang":          {all(diskHangs), "too many datanodes"},
		"all ports are closed":    {all(portClosed), "frontend f1"},
		"one link fails":          {func(c *scenario) { c.nodes[0].change(func() { c.severed[pair(1, 2)] = true }) }, "node 2 can't reach node 1"},
		"one frontend is cut off": {func(c *scenario) { c.nodes[0].change(func() { c.nodes[0].hiddenFromFrontend = true }) }, "frontend f1"},
		"maintenance": {func(c *scenario) {
			c.configure(beginMaintenance("test"))
			c.nodes[0].suffer(diskHangs, 0)
		}, "the disk of node 1 hangs"},
	} {
		t.Run(name, func(t *testing.T) {
			runShrinking(t, 3, repairing, func(_ *testing.T, c *scenario) {
				regions := c.table("t", 3, 3)
				c.wantNoElection(regions, func() {
					if test.cause(c); test.status != "" {
						c.awaitStatus(test.status)
					}
					time.Sleep(40 * time.Second)
					all("")(c)
					time.Sleep(maxOutage)
				})
			})
		})
	}
}

// wantAllInSync checks that no replica of the regions leaves its in-sync set while do runs.
func (c *scenario) wantAllInSync(regions []uint64, do func()) {
	c.t.Helper()
	before := map[uint64]uint64{}
	for _, region := range regions {
		before[region] = c.region(region).GetConfVersion()
	}
	do()
	for _, region := range regions {
		if r := c.region(region); r.GetConfVersion() != before[region] {
			c.t.Fatalf("the in-sync set has changed: %v", r)
		}
	}
}

func TestShortCutCostsNoCopy(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		n := c.leaderOf(region)
		c.wantAllInSync([]uint64{region}, func() {
			n.suffer(cutFromPeers, 0)
			time.Sleep(3 * time.Second)
			n.suffer("", 0)
			time.Sleep(10 * time.Second)
		})
		c.wantFullSpeed(region)
	})
}

func TestManyRegionsOnSlowDisksStayInSync(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 90, 3)
		for _, n := range c.nodes {
			n.suffer(diskIsSlow, 0)
		}
		c.wantAllInSync(regions, func() { time.Sleep(maxOutage) })
	})
}

func TestSlowFollowerReturnsWhenItIsNeeded(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		_, followers, _ := c.roles(region)
		followers[0].suffer(diskLags, 0)
		c.eventually("the slow follower leaves", func() bool { return !c.inSync(region, followers[0]) })
		followers[1].kill()
		c.eventually("the slow follower returns", func() bool { return c.inSync(region, followers[0]) })
	})
}

// A split waits for all replicas, and repair waits for the split. So one of them must give way.
func TestSplitWithASuspectEnds(t *testing.T) {
	for _, fault := range []servingFault{diskHangs, filesFail, portClosed} {
		t.Run(string(fault), func(t *testing.T) {
			runShrinking(t, 3, repairing, func(_ *testing.T, c *scenario) {
				regions := c.table("t", 1, 2)
				_, followers, _ := c.roles(regions[0])
				followers[0].suffer(fault, regions[0])
				c.wantEndState(c.start(split(regions[0])), metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED)
				c.awaitReplicated(regions, 2, followers[0].id)
				c.run(split(regions[0]))
				c.awaitWrites(c.regionsOfTable(regions[0])...)
			})
		})
	}
}

// Only the suspect meets the rule for leaders, which must not send the leader back to it.
func TestRuleDoesNotElectASuspect(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		regions, n := c.table("t", 1, 3), c.nodes[1]
		c.setRule(true, "0")
		c.eventually("the rule holds", func() bool { return c.leaderOf(regions[0]) == n })
		n.suffer(diskHangs, 0)
		time.Sleep(maxOutage)
		c.wantNoElection(regions, func() { time.Sleep(waitLimit) })
		c.wantFullSpeed(regions...)
	})
}

// The backup names the suspect as the leader.
func TestRestoreDoesNotElectASuspect(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		n, backup := c.leaderOf(region), c.backUp()
		n.suffer(filesFail, region)
		c.awaitFailover(n, region)
		c.restoreFrom(backup)
		c.confirm(false)
		c.awaitWrites(region)
		c.wantFullSpeed(region)
	})
}

func TestStatusNamesTheQuarantineThatKeepsASuspectLeading(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		c.restoreFrom(c.backUp())
		c.awaitWrites(region)
		n := c.leaderOf(region)
		n.suffer(diskHangs, 0)
		c.awaitStatus("1 region can't be written", "until the quarantine ends", "metactl quarantine show")
		c.awaitStatus("failover, drains and moves wait", "metactl quarantine end")
		c.confirm(false)
		c.awaitFailover(n, region)
		c.awaitWrites(region)
	})
}

func TestFailuresAreReportedByNameAndToTheLeader(t *testing.T) {
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		accepted := 0
		for _, conn := range c.conns {
			api := metasrvpb.NewRouterClient(conn)
			if _, err := api.ReportFailures(c.ctx, &metasrvpb.ReportFailuresRequest{Frontend: "f"}); err != nil {
				continue
			}
			accepted++
			if _, err := api.ReportFailures(c.ctx, &metasrvpb.ReportFailuresRequest{}); refusalOf(err) != invalid("frontend") {
				t.Errorf("a report without a name got %v", err)
			}
		}
		if accepted != 1 {
			t.Errorf("%d members accepted the report, want only the leader", accepted)
		}
	})
}

// A move is about to remove the old replica when the new leader fails.
func TestMoveKeepsItsSourceWhileTheNewLeaderCannotServe(t *testing.T) {
	for name, fail := range map[string]func(n *datanode, region uint64){
		"its files fail": func(n *datanode, region uint64) { n.suffer(filesFail, region) },
		"it is cut off": func(n *datanode, _ uint64) {
			n.suffer(cutFromPeers, 0)
			time.Sleep(2 * interval)
		},
		"it is silent": func(n *datanode, _ uint64) { n.kill() },
	} {
		t.Run(name, func(t *testing.T) {
			runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
				region := c.table("t", 1, 1)[0]
				source, _, free := c.roles(region)
				time.Sleep(waitLimit) // the failure detector learns the intervals
				_, resume := c.stopAfter(metasrvpb.ProcedureStep_PROCEDURE_STEP_REMOVE, migrate(region, source.id, free[0].id))
				fail(free[0], region)
				time.Sleep(lease - 300*time.Millisecond)
				resume()
				c.awaitFailover(free[0], region)
				c.awaitWrites(region)
			})
		})
	}
}
