package regionsim

import (
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The region leader dies, and failover elects a replica that can't lead. The third replica is in
// sync and healthy, so it must lead. The elected replica has all rows, so it stays in sync.
func TestElectedReplicaThatCannotLeadIsReplaced(t *testing.T) {
	for name, disable := range map[string]func(*datanode){
		"it does nothing":     missing,
		"it says what failed": refusing,
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
				region := c.table("t", 1, 3)[0]
				first, followers, _ := c.roles(region)
				for _, n := range followers {
					n.change(func() { disable(n) })
				}
				first.kill()
				c.awaitFailover(first, region)
				second := c.leaderOf(region)
				for _, n := range followers {
					if n != second {
						n.change(func() { n.misses, n.refuses = nil, nil })
					}
				}
				c.awaitLeases(region)
				if !c.inSync(region, second) {
					t.Error("a replica that has all rows has left the in-sync set before another one could lead")
				}
			})
		})
	}
}

// The disk of a region leader's datanode doesn't respond, so the datanode can't report its
// replicas. Its heartbeats show only that the node is live, and get no lease. Another replica must
// lead.
func TestNodeThatCannotReportLosesItsRegions(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		n := c.leaderOf(region)
		n.change(func() { n.collectFails = true })
		c.awaitFailover(n, region)
		c.awaitLeases(region)
		c.eventually("the node's problem is shown", func() bool { return strings.Contains(c.status(n).GetProblem(), "no report of its replicas") })
		n.change(func() { n.collectFails = false })
		c.eventually("the node is live again", func() bool {
			s := c.status(n)
			return s.GetState() == metasrvpb.NodeState_NODE_STATE_LIVE && s.GetProblem() == ""
		})
	})
}

// A region is handed over to a node that can't lead it, so another node leads. Then that other node
// is drained. The third node must lead, and the first target must not be chosen again.
func TestDrainAvoidsANodeThatCannotLead(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		_, followers, _ := c.roles(region)
		bad := followers[0]
		bad.change(func() { bad.misses = allInstructions })
		c.start(transfer(region, bad.id))
		c.eventually("the bad node is elected", func() bool { return c.leaderOf(region) == bad })
		c.awaitLeases(region)
		drained, epoch := c.leaderOf(region), c.region(region).GetLeaderEpoch()
		c.start(drain(drained.id))
		c.awaitFailover(drained, region)
		c.awaitLeases(region)
		time.Sleep(2 * lease)
		if now := c.region(region); c.leaderOf(region) == bad || now.GetLeaderEpoch() != epoch+1 {
			t.Errorf("node %d, which can't lead, was elected again after epoch %d: %v", bad.id, epoch, now)
		}
	})
}

// electUnable kills the node of the region leader, and waits until the other replica is elected.
// That replica can't lead. electUnable returns the region and the dead node.
func (c *scenario) electUnable(disable func(*datanode)) (region uint64, dead *datanode) {
	c.t.Helper()
	region = c.table("t", 1, 2)[0]
	dead, followers, _ := c.roles(region)
	followers[0].change(func() { disable(followers[0]) })
	dead.kill()
	c.awaitFailover(dead, region)
	return region, dead
}

func missing(n *datanode)  { n.misses = allInstructions }
func refusing(n *datanode) { n.refuses = errNoSpace }

// The region leader dies. The only other replica is elected, but can't lead. When the first node is
// back, it must lead again, because nothing was written in the meantime.
func TestOldLeaderLeadsAgainWhenItsSuccessorCannot(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		region, n := c.electUnable(refusing)
		n.start()
		c.eventually("the old leader leads again", func() bool { return n.hasLease(region) })
	})
}

// The node of the old leader is back, but opens its replica only after several leases. No replica
// has led the region since. So the old replica still has all rows, and must lead.
func TestSlowlyOpenedOldLeaderLeadsAgain(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		region, n := c.electUnable(missing)
		open := n.restartClosed()
		time.Sleep(2 * lease)
		open()
		c.eventually("the old leader leads again", func() bool { return n.hasLease(region) })
	})
}

// The node of the old leader starts without its disk, and later with the disk. No replica has led
// the region since. So no repair may remove the old replica.
func TestCopyOnAnUnmountedDiskIsKeptWhileNobodyLeads(t *testing.T) {
	runScenario(t, 2, repairing, func(_ *testing.T, c *scenario) {
		region, n := c.electUnable(missing)
		own := n.mount(newDisk("an empty folder"))
		time.Sleep(4 * lease)
		n.mount(own)
		c.eventually("the old leader leads again", func() bool { return n.hasLease(region) })
	})
}

// Both nodes have all rows, but neither can lead. The region's problem must say what the operator
// has to do.
func TestProblemWhereNobodyCanLead(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		_, n := c.electUnable(refusing)
		n.change(func() { refusing(n) })
		n.start()
		c.awaitProblem("no other replica can lead it: look at the disks and the logs of nodes 1 and 2")
	})
}

// A region is handed over to a node that has lost the replica. Another node must become the leader,
// and the region must not be handed over to the first target again.
func TestHandoverEndsWhenTheTargetLacksTheReplica(t *testing.T) {
	runScenario(t, 3, neverDown, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		_, followers, _ := c.roles(region)
		id := c.start(transfer(region, followers[0].id))
		followers[0].lose(region)
		if p := c.awaitEnd(id); p.GetAttempts() > 2 {
			t.Errorf("the leadership was handed over %d times", p.GetAttempts())
		}
		c.awaitLeases(region)
	})
}

// During a handover, the metasrv leader and the target node fail together. The region leader is
// live, so it must continue soon. The next metasrv leader must wait for the target node only as
// long as for any region leader.
func TestHandoverToADeadNodeIsTakenBackByTheNextLeader(t *testing.T) {
	runScenario(t, 3, timeouts{suspectAfter: noRepairs.suspectAfter, downAfter: time.Hour}, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		_, followers, _ := c.roles(region)
		c.stopAfter(metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_DEMOTION, transfer(region, followers[0].id))
		followers[0].kill()
		c.changeLeader()
		c.eventually("the region is led again", func() bool { return !c.region(region).GetDemoting() && c.leaderOf(region).hasLease(region) })
	})
}
