package regionsim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A region with two replicas tolerates the loss of one datanode. Afterwards the cluster is
// degraded.
func TestHealthAfterADatanodeFailure(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		if v := c.healthStatus(); v.State != health.Healthy || v.DatanodeFailures != nil {
			t.Errorf("without tables: %+v", v)
		}
		dead := c.leaderOf(c.table("t", 1, 2)[0])
		c.eventually("one datanode may fail", func() bool {
			v := c.healthStatus()
			return v.State == health.Healthy && v.DatanodeFailures != nil && *v.DatanodeFailures == 1
		})
		c.bringDown(dead)
		problem := fmt.Sprintf("1 region is short of complete replicas. Start node %d again", dead.id)
		c.eventually("no other datanode may fail", func() bool {
			v := c.healthStatus()
			return v.State == health.Degraded && v.DatanodeFailures != nil && *v.DatanodeFailures == 0 &&
				len(v.Problems) == 1 && strings.HasPrefix(v.Problems[0], problem)
		})
		c.metricsHave(
			`metasrv_cluster_health{state="degraded"} 1`, `metasrv_cluster_health{state="healthy"} 0`,
			"metasrv_datanode_failures_tolerated 0", "metasrv_cluster_problems 1",
			`metasrv_nodes{role="datanode",state="down"} 1`, `metasrv_nodes{role="datanode",state="live"} 1`,
			"metasrv_tables 1", "metasrv_regions 1", "metasrv_regions_short_of_replicas 1", "metasrv_ready 1",
		)
	})
}

// A region that can't be written is in the metrics, whatever the reason is. If its datanode sends
// heartbeats, failover has nothing to do, so only metasrv_regions_unserved counts the region.
func TestMetricsCountUnservedRegions(t *testing.T) {
	const silent, lost = `metasrv_regions_without_leader{reason="in_sync_replica_silent"} `, `metasrv_regions_without_leader{reason="in_sync_replicas_lost"} `
	for name, test := range map[string]struct {
		breaks func(*datanode)
		want   []string
	}{
		"the datanode is dead": {
			(*datanode).kill,
			[]string{"metasrv_regions_unserved 1", "metasrv_regions_lost 0", silent + "1", lost + "0"},
		},
		"the datanode is back with an empty disk": {
			func(n *datanode) { n.mount(newDisk("an empty folder")) },
			[]string{"metasrv_regions_unserved 1", "metasrv_regions_lost 1", silent + "0", lost + "0"},
		},
		"the datanode is back but can't lead": {
			func(n *datanode) {
				d := n.backup()
				d.sorted()[0].role = followerRole
				n.change(func() { refusing(n) })
				n.mount(d)
			},
			[]string{"metasrv_regions_unserved 1", "metasrv_regions_lost 0", silent + "0", lost + "0"},
		},
		"the disk takes no writes": {
			func(n *datanode) { n.change(func() { n.full = true }) },
			[]string{"metasrv_regions_unserved 1", "metasrv_regions_lost 0", silent + "0", lost + "0"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
				c.table("t", 1, 1)
				c.metricsHave("metasrv_regions 1", "metasrv_regions_unserved 0", "metasrv_regions_lost 0")
				test.breaks(c.node(1))
				c.metricsHave(test.want...)
			})
		})
	}
}

// A drained datanode may be stopped for as long as people like, so it isn't missing.
func TestMetricsCountMissingDatanodes(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		c.run(drain(1))
		c.bringDown(c.node(1))
		c.metricsHave(`metasrv_nodes{role="datanode",state="down"} 1`, "metasrv_datanodes_missing 0")
		c.bringDown(c.node(2))
		c.metricsHave(`metasrv_nodes{role="datanode",state="down"} 2`, "metasrv_datanodes_missing 1")
	})
}

// The only replica of a region is on a dead node. The region can be served again, until an operator
// removes the node.
func TestUnservedRegionsAreCounted(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		dead := c.leaderOf(c.table("t", 1, 1)[0])
		if s := c.stats(); s.GetUnservedRegions() != 0 || s.GetLostRegions() != 0 {
			t.Errorf("while all is well: %v", s)
		}
		dead.kill()
		c.eventually("the region counts as unserved", func() bool { s := c.stats(); return s.GetUnservedRegions() == 1 && s.GetLostRegions() == 0 })
		if r := c.stats().GetUnservedRemedy(); r.GetStep() != metasrvpb.RegionStep_REGION_STEP_START_NODE || r.GetNodeId() != dead.id || r.GetRegions() != 1 {
			t.Errorf("what helps is %v", r)
		}
		c.bringDown(dead)
		c.run(removeNode(dead.id, true, true))
		c.eventually("the region counts as lost", func() bool { s := c.stats(); return s.GetUnservedRegions() == 1 && s.GetLostRegions() == 1 })
		if r := c.stats().GetLostRemedy(); r.GetStep() != metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE || r.GetRegionId() == 0 {
			t.Errorf("what helps is %v", r)
		}
	})
}

// A datanode that has just started, and has not opened its replicas yet, needs time. Its disk is
// healthy.
func TestStartingNodeIsAwaited(t *testing.T) {
	runScenario(t, 2, neverDown, func(_ *testing.T, c *scenario) {
		n := c.leaderOf(c.table("t", 1, 1)[0])
		n.change(func() { missing(n) }) // an instruction that fails would point to the disk
		open := n.restartClosed()
		c.eventually("the region waits for the node", func() bool {
			r := c.stats().GetUnservedRemedy()
			return r.GetStep() == metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE && r.GetNodeId() == n.id
		})
		n.change(func() { n.misses = nil })
		open()
		c.eventually("the region is served", func() bool { return c.stats().GetUnservedRegions() == 0 })
	})
}

// The load of the cluster must not include the last report of a node that is down.
func TestDownNodesHaveNoLoad(t *testing.T) {
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		n := c.join(withLoadReports)
		c.table("t", 1, 1)
		c.eventually("the node has a load", func() bool { return c.stats().GetWcusPerSecond() > 0 })
		c.bringDown(n)
		c.eventually("the node counts as down", func() bool { return c.stats().GetDownNodes() == 1 })
		if s := c.stats(); s.GetWcusPerSecond() != 0 {
			t.Errorf("the load is %g WCU/s", s.GetWcusPerSecond())
		}
	})
}

// A new metasrv leader must count nodes without a heartbeat as unknown.
func TestUnheardNodesAreCounted(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		c.node(1).kill()
		c.changeLeader()
		if s := c.stats(); s.GetUnknownNodes() != 1 || s.GetLiveNodes()+s.GetSuspectNodes()+s.GetDownNodes() != 0 {
			t.Errorf("stats of a new metasrv leader: %v", s)
		}
	})
}

// The metasrv leader notices a problem although nobody asks, and keeps its start time.
func TestProblemStartsWithoutARequest(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		dead := c.leaderOf(c.table("t", 1, 2)[0])
		time.Sleep(10 * time.Second)
		failed := time.Now()
		c.bringDown(dead)
		latest := time.Now().Add(5 * time.Second)
		for range 2 {
			time.Sleep(20 * time.Second)
			details := health.ToProtos(c.healthStatus().Details)
			if len(details) != 1 || details[0].SinceMs < failed.UnixMilli() || details[0].SinceMs > latest.UnixMilli() {
				t.Errorf("want a start between %d and %d: %v", failed.UnixMilli(), latest.UnixMilli(), details)
			}
		}
	})
}
