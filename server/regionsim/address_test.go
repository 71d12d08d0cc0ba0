package regionsim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// refusedAt returns the error that a request gets if the node's address leads to a datanode of
// another cluster. c.mu is held.
func (p *process) refusedAt(to *datanode) error {
	stranger := client.Addressee{Cluster: func() uint64 { return 99 }, Node: 7}
	err := stranger.Check(1, metasrv.NodeID(to.id))
	if !p.n.oldRelease {
		p.library.ReportWrongNode(metasrv.NodeID(to.id), to.addr(), err)
		if p.n.reachesMetasrv() && to.reported.IsZero() {
			to.reported = time.Now()
		}
	}
	return errUnreachable
}

// takeAddress lets the address of the node lead to a datanode of another cluster, or restores the
// address.
func (n *datanode) takeAddress(taken bool) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.addressTaken, n.reported = taken, time.Time{}
	n.c.event("a datanode of another cluster has the address of node %d: %t", n.id, taken)
}

// takenAddress gives the address of a running or a dead datanode to a datanode of another cluster.
// If a node is refused there, the health status must name the address.
func (f *fault) takenAddress() {
	f.pause(simultaneousWindow) // processes that have just started register
	n := f.randomNode(func(n *datanode) bool { return running(n) && !n.partitioned })
	if n == nil {
		return
	}
	if f.random.IntN(2) == 0 {
		n.kill()
		defer n.start()
	}
	n.takeAddress(true)
	defer n.takeAddress(false)
	if !f.pause(2 * simultaneousWindow) {
		return
	}
	healthStatus, _, ok := f.health()
	f.mu.Lock()
	defer f.mu.Unlock()
	named := slices.ContainsFunc(healthStatus.Problems, func(p string) bool { // of several nodes, it names the first
		return contains(p, "another node responds at "+n.addr()) || contains(p, "another node responds at ", "The same holds for")
	})
	if ok && !named && !n.removed && !n.reported.IsZero() && time.Since(n.reported) > simultaneousWindow {
		f.problem("the address of node %d was reported %s ago, but the problems are %q", n.id, time.Since(n.reported), healthStatus.Problems)
	}
}

const wrongNodeAddress = `metasrv_cluster_problem{kind="wrong_node_address",member=""} 1`

// The problem ends as soon as the datanode is back at another address.
func TestOtherDatanodeAtTheAddressOfADeadOneIsNamed(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		_, followers, _ := c.roles(c.table("t", 1, 2)[0])
		dead := followers[0]
		dead.kill()
		dead.takeAddress(true)
		c.metricsHave(wrongNodeAddress)
		c.changeLeader()
		c.metricsHave(wrongNodeAddress)
		if v := c.healthStatus(); !contains(v.Problems[0], dead.addr(), "node 7 of cluster 99", fmt.Sprintf("metactl node remove %d --force", dead.id)) {
			t.Errorf("%+v", v)
		}
		dead.change(func() { dead.port, dead.addressTaken = 2, false })
		dead.start()
		c.within(10*time.Second, "the cluster is healthy", func() bool { return c.healthStatus().State == health.Healthy })
	})
}

// With stale DNS, the datanode sends heartbeats as usual. If its regions have no other replicas,
// only a frontend's report shows the problem.
func TestOtherDatanodeAtTheAddressOfALiveOneIsNamed(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		caller, live := c.node(1), c.node(2)
		report := func() { caller.change(func() { _ = caller.process.refusedAt(live) }) }
		time.Sleep(simultaneousWindow)
		report()
		c.metricsHave(wrongNodeAddress, `metasrv_cluster_health{state="degraded"} 1`)
		if v := c.healthStatus(); len(v.Problems) != 1 || !contains(v.Problems[0], "datanode 2", "Node 1 was told", "DNS") {
			t.Errorf("%+v", v)
		}
		c.within(35*time.Second, "the cluster is healthy", func() bool { return c.healthStatus().State == health.Healthy })

		// A refusal from before a restart says nothing about the new process.
		live.kill()
		report()
		live.start()
		if time.Sleep(simultaneousWindow); c.healthStatus().State != health.Healthy {
			t.Errorf("after a restart: %+v", c.healthStatus())
		}
	})
}

// The moves for a placement rule begin and end at datanodes with new addresses.
func TestRuleIsFollowedAfterAddressesWereSwapped(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 0, defaults, func(_ *testing.T, c *scenario) {
		first, a := c.join(withLoadReports), c.join(withLoadReports)
		region := c.table("t", 1, 2)[0]
		b := c.join(withLoadReports)
		a.kill()
		b.kill()
		a.change(func() { a.name, b.name = b.name, a.name })
		a.start()
		b.start()
		rule := &metasrvpb.PlacementRule{Name: "r", Require: map[string]string{"side": "1"}}
		must(c.operator.Scheduler().ConfigureScheduler(c.ctx, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Rule{Rule: rule}}))(c)
		c.within(25*time.Minute, "the replicas follow the rule", func() bool { return c.inSync(region, first) && c.inSync(region, b) && !c.inSync(region, a) })
		c.awaitWrites(region)
	})
}

// The region leader must learn the new address of its follower, even if the metasrv leader changes
// before it has announced the address.
func TestFollowerAtANewAddressGetsInSync(t *testing.T) {
	for _, failover := range []bool{false, true} {
		t.Run(fmt.Sprint("failover=", failover), func(t *testing.T) {
			runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
				region := c.table("t", 1, 2)[0]
				leader, followers, _ := c.roles(region)
				moved := followers[0]
				c.fallBehind(region, moved)
				moved.kill()
				moved.change(func() { moved.stalled, moved.port = false, 2 })
				moved.start()
				if c.awaitRegistered(moved); failover {
					c.changeLeader()
				}
				c.within(5*time.Second, "the follower is in sync", func() bool { return c.inSync(region, moved) })
				c.wantLayout(region, leader, moved)
			})
		})
	}
}

// A datanode may take the address of one that has ended, but not of one that runs.
func TestAddressOfARunningDatanodeIsRefused(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		second := c.addNode(1)
		second.change(func() { second.name = c.node(1).name })
		second.start()
		time.Sleep(10 * time.Second)
		c.mu.Lock()
		refused := slices.ContainsFunc(c.events, func(e string) bool { return contains(e, "node 2 ends", "is the address of node 1, which is running") })
		c.mu.Unlock()
		if s := c.stats(); !refused || s.GetLiveNodes() != 1 {
			t.Fatalf("refused: %t, with %v", refused, s)
		}
		c.bringDown(c.node(1))
		c.eventually("the second datanode is live", func() bool { return c.stats().GetLiveNodes() == 1 })
	})
}

// Below cluster version 4, a region leader doesn't learn the new address of its follower. Without a
// spare node, only the upgrade gets the follower in sync.
func TestUpgradeAnnouncesAnEarlierChangeOfAddress(t *testing.T) {
	s := &schedule{latency: time.Millisecond, timeouts: defaults, version: 3}
	for _, problem := range problemsOf(t, s, 2, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		_, followers, _ := c.roles(region)
		moved := followers[0]
		c.fallBehind(region, moved)
		moved.kill()
		moved.change(func() { moved.stalled, moved.port = false, 2 })
		moved.start()
		c.awaitRegistered(moved)
		c.checkHealed()
	}) {
		t.Error(problem)
	}
}
