package regionsim

import (
	"regexp"
	"slices"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var notDrained, keepsNoLease = precondition("NODE_NOT_DRAINED"), precondition("NODE_KEEPS_NO_LEASE")

// wantParts checks that a procedure has parts, and that all of them have ended in a state.
func (c *scenario) wantParts(id uint64, want metasrvpb.ProcedureState) {
	c.t.Helper()
	parts := c.parts(id)
	if len(parts) == 0 || slices.ContainsFunc(parts, func(p *metasrvpb.Procedure) bool { return p.GetState() != want }) {
		c.t.Errorf("the parts are %v, want all %s", parts, want)
	}
}

// A drained node has no replicas, gets no new ones, and can be removed. Its id must never be used
// again.
func TestDrainAndRemoveNode(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		regions, n := slices.Concat(c.table("a", 3, 2), c.table("b", 3, 1), c.table("c", 3, 2)), c.node(1)
		c.wantRefused(removeNode(1, false, false), notDrained)

		p := c.run(drain(1))
		if p.GetProgressPermille() != 1000 {
			t.Errorf("the drain ended as %v", p)
		}
		for _, region := range regions {
			if got := c.layout(region); slices.Contains(got.inSync, 1) || got.leader == 1 || len(got.others) > 0 {
				t.Errorf("region %d is %+v", region, got)
			}
		}
		c.wantParts(p.GetProcedureId(), done)
		c.table("d", 3, 2)
		c.wantRefused(add(regions[0], 1), precondition("NODE_DRAINING"))
		if s := c.status(n); s.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_DRAINED || s.GetReplicas() != 0 {
			t.Errorf("the node is %v", s)
		}

		c.run(removeNode(1, false, false))
		if _, err := c.api().GetNode(c.ctx, &metasrvpb.GetNodeRequest{NodeId: 1}); refusalOf(err) != notFound("NODE_NOT_FOUND") {
			t.Errorf("the removed node is found: %v", err)
		}
		refused := func() (removed bool) {
			n.change(func() { removed = n.removed && n.process == nil })
			return removed
		}
		c.eventually("the running process is refused", refused)
		n.change(func() { n.removed = false })
		n.start()
		c.eventually("a new process is refused", refused)
	})
}

// The next metasrv leader must continue the drain of a node. After the drain is cancelled, the node
// must get replicas again.
func TestDrainUnderAnotherLeaderAndUndrain(t *testing.T) {
	runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
		from, _, free := c.roles(c.table("a", 3, 1)[0])
		to := free[0]
		want := func(drain metasrvpb.NodeDrain) {
			t.Helper()
			if s := c.status(from); s.GetDrain() != drain {
				t.Errorf("the node is %v, want %s", s, drain)
			}
		}
		to.change(func() { to.stalled = true })
		id := c.start(drain(from.id))
		c.eventually("a part runs", func() bool { return len(c.parts(id)) > 0 })
		c.changeLeader()
		want(metasrvpb.NodeDrain_NODE_DRAIN_DRAINING)
		must(c.api().UndrainNode(c.ctx, &metasrvpb.UndrainNodeRequest{NodeId: from.id}))(c)
		c.wantEndState(id, cancelled)
		c.wantParts(id, cancelled)
		want(metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED)

		to.change(func() { to.stalled = false })
		c.eventually("the new metasrv leader has heard both nodes", func() bool { return c.stats().GetLiveNodes() == 2 })
		id = c.start(drain(from.id))
		c.changeLeader()
		c.wantEndState(id, done)
		must(c.api().UndrainNode(c.ctx, &metasrvpb.UndrainNodeRequest{NodeId: from.id}))(c)
		want(metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED)
	})
}

// If no node can take a replica, a drain must wait and give the reason.
func TestDrainSaysWhyItWaits(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		c.table("a", 1, 2)
		id := c.start(drain(1))
		c.awaitBlocked(id, "can't be moved", "no datanode can take a replica beside")
		c.join()
		c.wantEndState(id, done)
	})
}

// If no other node can take the regions of a node, its drain must be refused. A node without
// regions can be drained.
func TestDrainOfANodeWithoutLeases(t *testing.T) {
	runScenario(t, 0, neverDown, func(t *testing.T, c *scenario) {
		old := c.join(leaseless)
		c.table("old", 3, 1)
		c.join()
		c.join()
		if s := c.wantRefused(drain(old.id), keepsNoLease); !contains(s, "3 regions", "keeps no leases") {
			t.Errorf("the drain is refused with %q", s)
		}
		c.wantRefused(setReplicas("old", 2), keepsNoLease)
		c.dropTable("old")
		c.run(drain(old.id))
	})
}

// The leader of a region comes back as a process without leases. A drain must then start no
// procedures that can't succeed.
func TestDrainWhereLeadersStopKeepingLeases(t *testing.T) {
	runScenario(t, 2, neverDown, func(t *testing.T, c *scenario) {
		leader, followers, _ := c.roles(c.table("a", 1, 2)[0])
		c.configure(beginMaintenance("nobody else is elected"))
		id := c.start(drain(followers[0].id))
		leader.kill()
		leader.change(func() { leaseless(leader) })
		leader.start()
		c.eventually("the node is registered", func() bool { return !c.status(leader).GetKeepsLeases() })
		c.join()
		c.awaitBlocked(id, "can't be moved", "keeps no leases")
		if parts := c.parts(id); len(parts) > 0 {
			t.Errorf("parts were started: %v", parts)
		}
	})
}

// A dead node is removed by force, so its replicas leave their regions. If it has the last in-sync
// replica of a region, the request must also accept data loss. After that the table can still be
// dropped.
func TestRemoveDeadNode(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		both, alone := c.table("a", 3, 2), c.table("b", 3, 1)
		c.table("c", 3, 2)
		dead, _, free := c.roles(alone[0])
		c.wantRefused(removeNode(dead.id, true, false), notDrained)
		c.bringDown(dead)
		c.dropTable("c")
		c.wantRefused(removeNode(dead.id, false, false), notDrained)
		c.wantRefused(removeNode(dead.id, true, false), lastReplica)
		c.run(removeNode(dead.id, true, true))
		for _, region := range both {
			c.wantLayout(region, free[0])
		}
		if problem := c.region(alone[0]).GetProblem(); !contains(problem, "was removed", "no replica that was in sync is left") {
			t.Errorf("the region that lost its only replica has the problem %q", problem)
		}
		c.dropTable("b")
		c.eventually("both tables are forgotten", func() bool {
			return len(must(c.api().ListRegions(c.ctx, &metasrvpb.ListRegionsRequest{}))(c).GetRegions()) == len(both)
		})
	})
}

// A removal that waits for failover must say why failover doesn't act.
func TestRemovalSaysWhyItWaits(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		dead := c.leaderOf(c.table("a", 1, 2)[0])
		c.configure(beginMaintenance("new switches"))
		c.bringDown(dead)
		id := c.start(removeNode(dead.id, true, false))
		c.awaitBlocked(id, "1 region must get another leader first", "maintenance mode is on", "new switches")
		c.configure(endMaintenance())
		c.wantEndState(id, done)
	})
}

// A node that has just died can't be drained, and does not count as down yet.
func TestRemovalOfSilentNodeSaysWhenToRetry(t *testing.T) {
	runScenario(t, 2, timeouts{suspectAfter: lease + interval, downAfter: time.Hour}, func(t *testing.T, c *scenario) {
		c.table("t", 1, 2)
		c.node(1).kill()
		c.eventually("the node is suspect", func() bool { return c.status(c.node(1)).GetState() == metasrvpb.NodeState_NODE_STATE_SUSPECT })
		for force, want := range map[bool]string{
			true:  `^node 1 has sent no heartbeats for \S+. It counts as down after 1h0m0s, and can be removed then: repeat this in 59m\d+s$`,
			false: `^node 1 has sent no heartbeats for \S+. It counts as down after .*: repeat this in \S+, with --force$`,
		} {
			if got := c.wantRefused(removeNode(1, force, false), notDrained); !regexp.MustCompile(want).MatchString(got) {
				t.Errorf("force %v: says %q, want %s", force, got, want)
			}
		}
	})
}
