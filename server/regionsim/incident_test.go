package regionsim

import (
	"html"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/raftfsm"
)

// PeerStatus reports the other member as silent while there is no metasrv leader.
func (m *member) PeerStatus() raftfsm.PeerStatus {
	silent := map[string]time.Time{}
	if _, ok := m.Leader(); !ok {
		for i := range m.quorum.members {
			if other := m.quorum.members[i].Load(); other != nil && other != m {
				silent[other.record.GetId()] = m.quorum.began
			}
		}
	}
	return raftfsm.PeerStatus{SilentSince: silent}
}

// awaitOverview waits until the overview matches all patterns, in their order.
func (c *scenario) awaitOverview(patterns ...string) {
	c.t.Helper()
	want := regexp.MustCompile("(?s)" + strings.Join(patterns, ".*"))
	c.eventually("the overview matches "+want.String(), func() bool {
		time.Sleep(time.Second)
		_, page := c.get("/ui/")
		return want.MatchString(html.UnescapeString(string(page)))
	})
}

func TestOverviewNamesCauseAndNextStep(t *testing.T) {
	for name, test := range map[string]struct {
		zones []string
		fault func(*scenario)
		want  []string
	}{
		"dead datanode": {
			[]string{"", "", ""}, func(c *scenario) { c.bringDown(c.node(3)) },
			[]string{"health degraded", `Datanode 3 at \S+ is down`, "start it again", "short of complete replicas"},
		},
		"hung disk": {
			[]string{"", "", ""}, func(c *scenario) { c.node(2).suffer(diskHangs, 0) },
			[]string{"health degraded", "state cause", "The disk of node 2 hangs", "Look at its disk", "For that, first start another datanode", "short of"},
		},
		"lost zone": {
			[]string{"a", "a", "b", "b", "c", "c"}, func(c *scenario) { c.bringDown(c.node(3), c.node(4)) },
			[]string{"health degraded", `Zone "b" is silent: nothing is heard from datanodes 3 and 4`, "Check the power and the network", "metactl node drain"},
		},
		"zone with a live drained datanode": {
			[]string{"a", "b", "b", "b"}, func(c *scenario) {
				c.run(drain(4))
				c.bringDown(c.node(2), c.node(3))
			},
			[]string{"health degraded", "Datanodes 2 and 3 are down"},
		},
		"full disk": {
			[]string{"", "", ""}, func(c *scenario) { c.node(1).change(func() { c.node(1).onReserve = true }) },
			[]string{"health degraded", "state cause", "The disk of node 1 is full", "Free some space", "short of complete replicas"},
		},
		"full disk without a reserve": {
			[]string{"", "", ""}, func(c *scenario) { c.node(1).change(func() { c.node(1).full = true }) },
			[]string{"health degraded", "The disk of node 1 fails: the disk takes no writes", "Look at its disk", "short of complete replicas"},
		},
		"all datanodes dead": {
			[]string{"a", "b", "c"}, func(c *scenario) { c.bringDown(c.nodes...) },
			[]string{
				"health outage", "regions in 2 of 2 tables", "All datanodes are down: datanodes 1, 2 and 3", "start them again",
				`3 regions can't be written \(tables cpu and orders\)`, `href="tables/\w+.public.orders"`, `id="totals"`,
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
				for _, zone := range test.zones {
					c.join(func(n *datanode) { n.zone = zone })
				}
				c.table("cpu", 2, 3)
				c.table("orders", 1, 3)
				test.fault(c)
				c.awaitOverview(test.want...)
				if v := c.healthStatus(); v.State != health.Degraded || v.Outage != (test.want[0] == "health outage") {
					t.Errorf("the status is %s, with an outage: %t", v, v.Outage)
				}
			})
		})
	}
}

func TestOverviewNamesSilentMembers(t *testing.T) {
	runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
		defer c.stopMetasrv()()
		other := c.members[1].record.GetId()
		c.awaitOverview("health unavailable", "can't reach a majority", "no response from member "+other, "Start member "+other,
			"has no metasrv leader", "state responds", other, "state silent")
	})
}

// Only a table that can't be written is named, and a dead datanode without replicas is no cause.
func TestOutageNamesOnlyWhatIsAffected(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		c.table("safe", 1, 2)
		c.table("dropped", 4, 1)
		c.retain("dropped", time.Hour)
		dead := c.leaderOf(c.table("single", 1, 1)[0])
		c.bringDown(c.join())
		c.awaitOverview("health healthy", "state notice", "Datanode 3 at", "metactl node remove 3")
		c.metricsHave("metasrv_cluster_outage 0")
		c.bringDown(dead)
		c.awaitOverview("health outage", "regions in 1 of 2 tables", "state cause", dead.addr(), `\(table single\)`, "state notice", "Datanode 3 at")
		c.metricsHave("metasrv_cluster_outage 1", `metasrv_cluster_health{state="degraded"} 1`)
		c.run(removeNode(3, false, false))
	})
}

func TestAdvisedMovesHaveATarget(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		_, followers, _ := c.roles(region)
		c.fallBehind(region, followers[0])
		c.awaitStatus("move the replica. For that, first start another datanode. ")
		spare := c.join()
		c.awaitStatus("metactl region migrate")
		c.run(drain(spare.id))
		c.awaitStatus("move the replica", "metactl node undrain 3")
		c.bringDown(followers[0])
		c.awaitStatus("stays down", "metactl node undrain 3")
		c.run(removeNode(followers[0].id, true, false))
		c.awaitStatus("To add a replica now, first start", "metactl node undrain 3")
		if c.statusSays("add-replica") {
			t.Errorf("the advice can't work: %v", c.healthStatus().Problems)
		}
	})
}

func TestDowntimeOutlastsTheMetasrvLeader(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		since := func() time.Time {
			c.awaitOverview("Datanode 3 at")
			return time.UnixMilli(c.stats().GetCauses()[0].GetSinceMs())
		}
		c.bringDown(c.node(3))
		time.Sleep(5 * time.Minute)
		before := since()
		c.changeLeader()
		if moved := since().Sub(before); moved.Abs() > time.Minute { // timers are stored in steps
			t.Errorf("the start of the downtime has moved by %s", moved)
		}
	})
}

// After a restore, a datanode may have replicas that no route lists.
func TestRemovalIsNotAdvisedAfterARestore(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		backup := c.backUp()
		c.table("t", 3, 1)
		c.node(3).kill()
		c.restoreFrom(backup)
		c.awaitOverview("Datanode 3 at")
		if cause := c.stats().GetCauses()[0]; strings.Contains(cause.String(), "node remove") {
			t.Errorf("the cause is %v", cause)
		}
	})
}

func TestOverviewSaysThatAllFrontendsAreDown(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		c.registerFrontend(101)
		c.awaitPage("", "is healthy", "No frontend sends heartbeats", "node 101")
	})
}
