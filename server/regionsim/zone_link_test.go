package regionsim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

const zonesAreCut = `the zones "a" and "b" can't reach each other`

// ofZoneLink returns the outage of all links between the datanodes of two zones.
func (c *cluster) ofZoneLink(a, b string) outage {
	return func(broken bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.event("the zones %s and %s are cut off from each other: %t", a, b, broken)
		for _, n := range c.nodes {
			for _, other := range c.nodes {
				if n.zone == a && other.zone == b {
					c.severed[pair(n.id, other.id)] = broken
				}
			}
		}
	}
}

// runInThreeZones runs a test with one and with two datanodes in each of the zones a, b and c.
func runInThreeZones(t *testing.T, test func(*testing.T, *scenario)) {
	for _, zones := range []string{"abc", "abcabc"} {
		t.Run(zones, func(t *testing.T) {
			runShrinking(t, 0, repairing, func(t *testing.T, c *scenario) {
				for _, zone := range zones {
					c.join(func(n *datanode) { n.zone = string(zone) })
				}
				time.Sleep(3 * time.Second) // the nodes learn whom to ping
				test(t, c)
			})
		})
	}
}

// wantNoBlame checks for some time that the status blames no datanode, and that nothing is moved.
func (c *scenario) wantNoBlame(d time.Duration) {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(time.Second) {
		v := c.healthStatus()
		text := fmt.Sprint(v.Problems, v.Notices)
		for _, blame := range []string{"is cut off", "is unreachable", "can't reach node", "Wait until node", "drain", "migrate", "The repair of"} {
			if strings.Contains(text, blame) {
				c.t.Fatalf("the status says %s", text)
			}
		}
	}
}

func (c *scenario) isLedFromZone(zone string, regions []uint64) bool {
	return !slices.ContainsFunc(regions, func(region uint64) bool { return c.leaderOf(region).zone != zone })
}

func TestLeadersMoveToTheZoneThatBothReach(t *testing.T) {
	suite.Simulation(t)
	runInThreeZones(t, func(t *testing.T, c *scenario) {
		regions := c.table("t", 8, 3)
		c.ofZoneLink("a", "b")(true)
		c.within(10*time.Second, "zone c leads", func() bool { return c.isLedFromZone("c", regions) })
		c.awaitStatus(zonesAreCut)
		c.awaitWrites(regions...)
		c.eventually("all replicas are in sync", func() bool { return len(c.healthStatus().Problems) == 0 })
		c.wantAllInSync(regions, func() {
			c.wantNoElection(regions, func() { c.wantNoBlame(time.Minute) })
		})

		added := c.table("u", 4, 3)
		for _, region := range added {
			leader, followers, _ := c.roles(region)
			zones := []string{leader.zone, followers[0].zone, followers[1].zone}
			slices.Sort(zones[1:])
			if !slices.Equal(zones, []string{"c", "a", "b"}) || c.region(region).GetLeaderEpoch() != 1 {
				t.Errorf("a new region is %v", c.region(region))
			}
		}

		c.ofZoneLink("a", "b")(false)
		c.awaitCleanStatus()
		time.Sleep(time.Minute)
		if c.isLedFromZone("c", c.table("v", 6, 3)) {
			t.Error("the zones a and b get no leaders after the repair")
		}
	})
}

func TestRegionWithoutAReplicaInTheThirdZoneKeepsItsLeader(t *testing.T) {
	runInThreeZones(t, func(t *testing.T, c *scenario) {
		regions := slices.DeleteFunc(c.table("t", 6, 2), func(region uint64) bool {
			leader, followers, _ := c.roles(region)
			return leader.zone == "c" || followers[0].zone == "c"
		})
		if len(regions) == 0 {
			t.Fatal("each region has a replica in zone c")
		}
		_, followers, _ := c.roles(regions[0])
		replica := followers[0].replicaID(regions[0])
		c.wantNoElection(regions, func() {
			c.ofZoneLink("a", "b")(true)
			c.awaitStatus(zonesAreCut)
			c.awaitStatus("short of complete replicas", "Repair the network between the zones")
			c.wantNoBlame(time.Minute)
			c.awaitWrites(regions...)
			c.ofZoneLink("a", "b")(false)
			c.awaitCleanStatus()
		})
		if followers[0].replicaID(regions[0]) != replica {
			t.Error("the follower was rebuilt")
		}
	})
}

func TestFailedZoneLinkMovesNothingInMaintenance(t *testing.T) {
	runInThreeZones(t, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 6, 3)
		c.configure(beginMaintenance("test"))
		c.wantNoElection(regions, func() {
			c.ofZoneLink("a", "b")(true)
			c.awaitStatus(zonesAreCut)
			c.wantNoBlame(30 * time.Second)
			c.ofZoneLink("a", "b")(false)
			time.Sleep(maxOutage)
		})
	})
}

// Zone c carries the whole load while the link is down.
func TestBalancerWaitsForTheRepairOfAZoneLink(t *testing.T) {
	suite.Simulation(t)
	runShrinking(t, 0, repairing, func(_ *testing.T, c *scenario) {
		for _, zone := range []string{"a", "b", "c"} {
			c.join(func(n *datanode) {
				withLoadReports(n)
				n.zone = zone
			})
		}
		regions := c.table("t", 4, 3)
		c.ofZoneLink("a", "b")(true)
		c.eventually("zone c leads", func() bool { return c.isLedFromZone("c", regions) })
		c.wantNoElection(regions, func() { time.Sleep(25 * time.Minute) })
		c.ofZoneLink("a", "b")(false)
		c.within(25*time.Minute, "a leader moves back", func() bool { return !c.isLedFromZone("c", regions) })
	})
}
