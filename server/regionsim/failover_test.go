package regionsim

import (
	"slices"
	"strings"
	"testing"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// wantKeepsLeading checks that a node keeps leading its regions for longer than a lease.
func (c *scenario) wantKeepsLeading(regions []uint64, n *datanode) {
	c.t.Helper()
	led := c.ledBy(regions)[n.id]
	time.Sleep(2 * lease)
	if now := c.ledBy(regions)[n.id]; now != led || led == 0 {
		c.t.Fatalf("node %d leads %d regions, led %d", n.id, now, led)
	}
}

// awaitFailover waits until other nodes lead the regions that a node led.
func (c *scenario) awaitFailover(n *datanode, regions ...uint64) {
	c.t.Helper()
	c.eventually("other nodes lead the regions", func() bool { return c.ledBy(regions)[n.id] == 0 })
}

// awaitFailed waits until failover considers all of the nodes failed.
func (c *scenario) awaitFailed(nodes ...*datanode) {
	c.t.Helper()
	for _, n := range nodes {
		c.eventually("the node has failed", func() bool { return slices.Contains(c.config().GetFailover().GetFailedNodeIds(), n.id) })
	}
}

// A datanode is killed. After its lease has ended, the other nodes must lead its regions, evenly
// spread and under leases.
func TestFailover(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		regions := c.table("t", 60, 3)
		before, dead := c.ledBy(regions), c.node(1)
		if before[1] == 0 {
			t.Fatalf("node 1 leads nothing: %v", before)
		}
		dead.kill()
		c.eventually("another node leads a region", func() bool { return c.ledBy(regions)[1] < before[1] })
		if early := time.Until(dead.leaseEnd()); early > 0 {
			t.Errorf("another node leads %s before the lease ended", early)
		}
		c.awaitFailover(dead, regions...)
		c.awaitLeases(regions...)
		if after := c.ledBy(regions); after[2]-before[2] < before[1]/3 || after[3]-before[3] < before[1]/3 {
			t.Errorf("led before %v, after %v: want what node 1 led spread", before, after)
		}
		c.eventually("no elected leader waits for the failed node", func() bool {
			return !slices.ContainsFunc(regions, func(r uint64) bool { return c.region(r).GetLeaderEpoch() > 1 && c.inSync(r, dead) })
		})
	})
}

// The leader of a region fails, and then its successor. The last in-sync replica must lead. The
// first node stays down, so failover updates its index of led regions from changes, and doesn't
// rebuild the index.
func TestSuccessorOfAFailedLeaderIsSucceeded(t *testing.T) {
	runScenario(t, 6, neverDown, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 3, 3)
		for range 2 {
			c.leaderOf(regions[0]).kill()
			c.awaitLeases(regions...)
		}
	})
}

// The region leader's node dies and stays down. The next leader can't acknowledge writes while the
// dead replica is in sync. So that replica must leave the in-sync set when the next leader leads.
func TestFailedLeaderLeavesTheInSyncSet(t *testing.T) {
	runScenario(t, 3, neverDown, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		dead := c.leaderOf(region)
		dead.kill()
		before := c.writes(region)
		c.eventually("its replica left the in-sync set", func() bool { return !c.inSync(region, dead) })
		c.eventually("the region is written", func() bool { return c.writes(region) > before })
	})
}

func TestMaintenanceMode(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		regions := c.table("t", 3, 3)
		c.configure(beginMaintenance("new disks"))
		dead := c.leaderOf(regions[0])
		dead.kill()
		c.awaitFailed(dead)
		c.wantKeepsLeading(regions, dead)
		c.awaitProblem("another replica could lead it, but maintenance mode is on since", "new disks")
		if s := c.config().GetFailover(); s.GetRegionsWithoutLeader() == 0 || !strings.Contains(s.GetPaused(), "new disks") {
			t.Errorf("failover: %v", s)
		}
		if why := must(c.api().Status(c.ctx, &metasrvpb.StatusRequest{}))(c).GetFailoverPaused(); !strings.Contains(why, "new disks") {
			t.Errorf("status says %q", why)
		}
		c.configure(endMaintenance())
		if why := c.config().GetFailover().GetPaused(); why != "" {
			t.Errorf("failover is paused after the end of maintenance: %s", why)
		}
		c.awaitLeases(regions...)
		if s := c.config().GetFailover(); s.GetPaused() != "" || c.ledBy(regions)[dead.id] != 0 {
			t.Errorf("afterwards failover is %v, led are %v", s, c.ledBy(regions))
		}
	})
}

// A new metasrv leader must give nodes time to send their first heartbeat, even if leases end
// earlier. After that, silent nodes must count as failed.
func TestGraceOfANewMetasrvLeader(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		c.configure(setLease(2 * interval))
		c.eventually("no longer lease runs", func() bool { return c.config().GetConfig().GetLongestLeaseMs() == 0 })
		regions := c.table("t", 3, 3)
		dead := c.leaderOf(regions[0])
		dead.kill()
		began := time.Now()
		c.changeLeader()
		c.awaitFailover(dead, regions...)
		if took := time.Since(began); took < 3*interval {
			t.Errorf("a node was given up %s after the takeover, before three of its heartbeats were due", took)
		}
		c.awaitLeases(regions...)
	})
}

// No other replica has all rows of a region. The region must wait for its node, and its problem
// must say so.
func TestNobodyElseIsInSync(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		regions, dead := c.table("t", 3, 1), c.node(1)
		leaderless := func() int { return int(c.config().GetFailover().GetRegionsWithoutLeader()) }
		dead.kill()
		c.awaitFailed(dead)
		c.eventually("its regions are counted", func() bool { return leaderless() == c.ledBy(regions)[1] })
		c.awaitProblem("no other replica is in sync and can be reached: start node 1 again")
		dead.start()
		c.awaitLeases(regions...)
		c.eventually("nothing is wrong any more", func() bool { return c.regionProblems() == "" && leaderless() == 0 })
	})
}

// Nodes without leases may serve their regions at any time, so failover must not take their regions
// away.
func TestNodesWithoutLeasesKeepTheirRegions(t *testing.T) {
	runScenario(t, 0, neverDown, func(_ *testing.T, c *scenario) {
		for range 3 {
			c.join(leaseless)
		}
		regions := c.table("t", 3, 2)
		dead := c.leaderOf(regions[0])
		dead.kill()
		c.awaitFailed(dead)
		c.wantKeepsLeading(regions, dead)
		c.awaitProblem("keeps no leases, so no other node can take over")
	})
}

// A handover that nobody completes must be reversed.
func TestDemotionThatNobodyEnds(t *testing.T) {
	runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, epoch := c.leaderOf(region), c.region(region).GetLeaderEpoch()
		c.propose(region, &storagepb.RegionChange{Change: &storagepb.RegionChange_BeginDemotion{BeginDemotion: &storagepb.BeginDemotion{}}})
		c.eventually("it is taken back", func() bool { return c.region(region).GetLeaderEpoch() > epoch })
		c.awaitLeases(region)
		if now := c.region(region); c.leaderOf(region) != leader || now.GetDemoting() || now.GetProblem() != "" {
			t.Errorf("region %v", now)
		}
	})
}

// No replica of the in-sync set is left. If the table allows data loss, the remaining replica must
// lead once the other node is down. Any other table must wait.
func TestUncleanFailover(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		lossy, strict := c.table("lossy", 1, 2, unclean), c.table("strict", 1, 2)
		for _, region := range slices.Concat(lossy, strict) {
			if c.leaderOf(region).id != 1 {
				c.run(transfer(region, 1))
			}
		}
		c.fallBehind(lossy[0], c.node(2))
		c.fallBehind(strict[0], c.node(2))
		c.acceptLoss(lossy[0])
		c.node(1).kill()
		killed := time.Now()
		c.awaitFailover(c.node(1), lossy...)
		if took := time.Since(killed); took < noRepairs.downAfter-interval {
			t.Errorf("the region has another leader after %s, while its node did not count as down", took)
		}
		c.awaitLeases(lossy...)
		c.wantKeepsLeading(strict, c.node(1))
		c.awaitProblem("start node 1 again")
	})
}
