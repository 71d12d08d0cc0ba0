package regionsim

import (
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var repairsAfter40s = timeouts{defaults.suspectAfter, defaults.downAfter, 40 * time.Second}

// ofLink returns the outage of the link between two datanodes.
func (c *scenario) ofLink(a, b *datanode) outage {
	return func(broken bool) { a.change(func() { c.severed[pair(a.id, b.id)] = broken }) }
}

func TestLinkThatStaysDownAfterAFlapCausesARepair(t *testing.T) {
	runShrinking(t, 4, repairsAfter40s, func(t *testing.T, c *scenario) {
		regions := c.table("t", 1, 3)
		leader, followers, _ := c.roles(regions[0])
		link := c.ofLink(leader, followers[0])
		c.flap(link, 3*time.Second, 6*time.Second, 4)
		c.wantFlapNotice("links between datanodes are flapping")
		link(true)
		defer link(false)
		time.Sleep(2 * time.Minute)
		if notices := c.flapNotices(); notices != "" {
			t.Errorf("the notices are %q", notices)
		}
		c.awaitReplicated(regions, 3, followers[0].id)
	})
}

func TestFlappingLinkLeavesNoRegionWithOneCopyForLong(t *testing.T) {
	for replicas, wantRebuilds := range map[uint32]int{2: 1, 3: 0} {
		runShrinking(t, 4, repairsAfter40s, func(t *testing.T, c *scenario) {
			region := c.table("t", 1, replicas)[0]
			leader, followers, _ := c.roles(region)
			c.flap(c.ofLink(leader, followers[0]), 3*time.Second, 6*time.Second, 20)
			if l := c.layout(region); len(l.inSync) != 2 {
				t.Errorf("the region with %d replicas is %+v", replicas, l)
			}
			if n := len(c.procedures(&metasrvpb.ListProceduresRequest{Ended: true})); n != wantRebuilds {
				t.Errorf("%d procedures ran for %d replicas, want %d", n, replicas, wantRebuilds)
			}
		})
	}
}

func TestNextMetasrvLeaderHoldsBackNoFurtherFollowers(t *testing.T) {
	runShrinking(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		n := followers[0]
		for _, each := range []*datanode{leader, n} {
			each.change(func() { each.linkDelay = 40 * time.Millisecond })
		}
		c.flap(c.ofHeartbeats(n), 2500*time.Millisecond, 6*time.Second, 8)
		if !c.isOnProbation(n) || !c.inSync(region, n) {
			t.Fatalf("the region is %+v, and the notices are %q", c.layout(region), c.flapNotices())
		}
		c.changeLeader()
		time.Sleep(10 * time.Second)
		if !c.isOnProbation(n) || !c.inSync(region, n) {
			t.Errorf("in the next term, the region is %+v, and the notices are %q", c.layout(region), c.flapNotices())
		}
	})
}

func TestZoneThatStaysAwayAfterAFlapIsOneProblem(t *testing.T) {
	runInZones(t, 6, noRepairs, func(t *testing.T, c *scenario) {
		c.table("t", 6, 3)
		zone := c.startProbation(c.node(3), c.node(6))
		zone(true)
		defer zone(false)
		time.Sleep(defaults.downAfter + 2*time.Second)
		if problems := c.healthStatus().Problems; len(problems) != 1 || !c.statusSays(`zone "c" is silent`) {
			t.Errorf("the problems are %q", problems)
		}
		if notices := c.flapNotices(); notices != "" {
			t.Errorf("the notices are %q", notices)
		}
	})
}

func TestFlappingLinkIsNoFaultOfANode(t *testing.T) {
	runShrinking(t, 4, noRepairs, func(t *testing.T, c *scenario) {
		leader, followers, _ := c.roles(c.table("t", 1, 3)[0])
		c.flap(c.ofLink(leader, followers[0]), 3*time.Second, 6*time.Second, 4)
		if c.statusSays("Fix the fault of node") || !c.statusSays("move the replica") {
			t.Errorf("the problems are %q", c.healthStatus().Problems)
		}
	})
}

func TestRefusedStopNamesTheNodeOnProbation(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		c.table("t", 3, 3, twoInSync)
		c.startProbation(c.node(3))
		c.wantVerdict(reserveStop("a", 1), "3 regions would be below the minimum of in-sync replicas node 3 is on probation")
	})
}
