package regionsim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/health"
)

// handOverLimit is how long a metasrv leader may lead while datanodes reach only the other member.
const handOverLimit = 20 * time.Second

// transferLeaderships makes the other member lead whenever the metasrv leader asks for that.
func (c *cluster) transferLeaderships() {
	for {
		select {
		case asking := <-c.quorum.transfers:
			c.leading <- struct{}{}
			if old, next := c.leader(); old == asking && old.leads() {
				c.note("%s hands over to %s", old.record.GetId(), next.record.GetId())
				c.quorum.resign()
				old.depose()
				c.lead(next)
			}
			<-c.leading
		case <-c.ctx.Done():
			return
		}
	}
}

// cutOffMember drops the packets between all datanodes and a client address. "" ends that.
func (c *cluster) cutOffMember(addr string) {
	c.mu.Lock()
	c.cutOff = addr
	c.event("datanodes don't reach the member at %q", addr)
	nodes := c.nodes
	c.mu.Unlock()
	for _, n := range nodes {
		n.link()
	}
}

// halfAliveLeader cuts the metasrv leader off from the datanodes. It must hand over, and the health
// status must name it.
func (f *fault) halfAliveLeader() {
	f.pause(together) // processes that have just started register
	cut, _ := f.leader()
	witness := f.some(func(n *datanode) bool { return running(n) && !n.deaf && !n.mute })
	f.cutOffMember(cut.record.GetGrpcAddr())
	defer f.cutOffMember("")
	if !f.pause(handOverLimit) || witness == nil {
		return
	}
	verdict, _, ok := f.health()
	named := slices.ContainsFunc(verdict.Problems, func(p string) bool { return strings.Contains(p, "but not member "+cut.record.GetId()) })
	leads := cut.leads()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !witness.removed && (leads || ok && !named) {
		f.problem("%s after datanodes lost %s, it leads: %t, and the problems are %q", handOverLimit, cut.record.GetId(), leads, verdict.Problems)
	}
}

func TestLeaderThatNodesDoNotReachHandsOver(t *testing.T) {
	play(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		regions := c.table("t", 3, 3)
		cut, next := c.leader()
		c.cutOffMember(cut.record.GetGrpcAddr())
		c.within(handOverLimit, "the other member leads", next.leads)
		c.written(regions...)
		c.metricsHave(`metasrv_cluster_problem{kind="unreachable_member",member="m1"} 1`, `metasrv_cluster_health{state="degraded"} 1`)
		led := c.quorum.heardFrom()
		if time.Sleep(time.Minute); c.quorum.heardFrom() != led || c.verdict().State != health.Degraded {
			t.Errorf("a minute later, the metasrv leader has changed, or the verdict is %+v", c.verdict())
		}
		c.cutOffMember("")
		c.eventually("the cluster is healthy", func() bool { return c.verdict().State == health.Healthy })
	})
}

// A transfer would cost more nodes than it wins, so the problem is only reported.
func TestLeaderThatMostNodesReachStays(t *testing.T) {
	play(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		leader, _ := c.leader()
		c.net.Hold(c.node(3).ip, endpoints[0])
		c.metricsHave(`metasrv_cluster_problem{kind="unreachable_member",member="m1"} 1`)
		if time.Sleep(time.Minute); !leader.leads() {
			t.Error("the metasrv leader has handed over")
		}
		c.net.Release(c.node(3).ip, endpoints[0])
		c.eventually("the cluster is healthy", func() bool { return c.verdict().State == health.Healthy })
	})
}

// The region leader must learn the new address of its follower, even if the metasrv leader changes
// before it has announced the address.
func TestFollowerAtANewAddressGetsInSync(t *testing.T) {
	for _, failover := range []bool{false, true} {
		t.Run(fmt.Sprint("failover=", failover), func(t *testing.T) {
			play(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
				region := c.table("t", 1, 2)[0]
				leader, followers, _ := c.roles(region)
				moved := followers[0]
				c.fallBehind(region, moved)
				moved.kill()
				moved.change(func() { moved.stalled, moved.port = false, 2 })
				moved.start()
				if c.registered(moved); failover {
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
	play(t, 1, noRepairs, func(t *testing.T, c *scenario) {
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

// A risk is a notice, so the cluster stays healthy.
func TestRegionsInOneZoneAreANotice(t *testing.T) {
	play(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		in := func(zone string) func(*datanode) { return func(n *datanode) { n.zone = zone } }
		c.join(in("eu"))
		c.join(in("eu"))
		region := c.table("t", 1, 2)[0]
		if time.Sleep(waitLimit); len(c.verdict().Notices) > 0 {
			t.Errorf("with one zone: %+v", c.verdict())
		}
		other := c.join(in("us"))
		c.metricsHave("metasrv_cluster_notices 1", `metasrv_cluster_health{state="healthy"} 1`)
		if v := c.verdict(); !contains(v.Notices[0], "all replicas of 1 region", "only in zone eu", "--to 3") {
			t.Errorf("%+v", v)
		}
		_, followers, _ := c.roles(region)
		c.run(migrate(region, followers[0].id, other.id))
		c.metricsHave("metasrv_cluster_notices 0")
	})
}

func TestDropThatWaitsForADeadNodeIsANotice(t *testing.T) {
	play(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		c.table("t", 1, 1)
		c.bringDown(c.node(1))
		c.dropTable("t")
		c.metricsHave("metasrv_cluster_notices 1")
		if v := c.verdict(); v.State != health.Healthy || !contains(v.Notices[0], "1 dropped table", "metactl node remove 1 --force") {
			t.Errorf("%+v", v)
		}
		c.run(removeNode(1, true, false))
		c.metricsHave("metasrv_cluster_notices 0")
	})
}
