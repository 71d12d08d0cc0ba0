package regionsim

import (
	"fmt"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (c *scenario) setRulesMode(mode metasrvpb.PolicyMode) {
	must(c.operator.Scheduler().ConfigureScheduler(c.ctx, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{
		Policy: &metasrvpb.PolicySetting{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES, Mode: mode},
	}}))(c)
}

// Regions in a single zone cause only a notice, so the cluster stays healthy. The policy "rules"
// spreads the region.
func TestRegionsInOneZoneAreANotice(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		in := func(zone string) func(*datanode) { return func(n *datanode) { n.zone = zone } }
		c.setRulesMode(metasrvpb.PolicyMode_POLICY_MODE_OFF)
		c.join(in("eu"))
		c.join(in("eu"))
		c.table("t", 1, 2)
		if time.Sleep(waitLimit); len(c.healthStatus().Notices) > 0 {
			t.Errorf("with one zone: %+v", c.healthStatus())
		}
		c.join(in("us"))
		c.join(in("us"))
		c.metricsHave("metasrv_cluster_notices 1", `metasrv_cluster_health{state="healthy"} 1`)
		if v := c.healthStatus(); !contains(v.Notices[0], "all replicas of 1 region", "only in zone eu", "set rules auto", "--to 3") {
			t.Errorf("%+v", v)
		}
		configure := func(req *metasrvpb.ConfigureSchedulerRequest) {
			must(c.operator.Scheduler().ConfigureScheduler(c.ctx, req))(c)
		}
		configure(&metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Rule{
			Rule: &metasrvpb.PlacementRule{Name: "eu", Require: map[string]string{"zone": "eu"}},
		}})
		c.metricsHave("metasrv_cluster_notices 0") // a rule allows no other zone
		configure(&metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_RemoveRule{RemoveRule: "eu"}})
		c.metricsHave("metasrv_cluster_notices 1")
		c.setRulesMode(metasrvpb.PolicyMode_POLICY_MODE_AUTO)
		c.metricsHave("metasrv_cluster_notices 0")
	})
}

// A pod may move to another machine with its volume.
func TestRegionsSpreadAgainAfterADatanodeChangesItsHost(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		on := func(host string) func(*datanode) { return func(n *datanode) { n.host = host } }
		c.setRulesMode(metasrvpb.PolicyMode_POLICY_MODE_OFF)
		c.join(on("a"))
		c.join(on("b"))
		c.table("t", 3, 2)
		c.join(on("c"))
		c.restartWith(c.node(2), on("a"))
		c.metricsHave("metasrv_cluster_notices 1", `metasrv_cluster_health{state="healthy"} 1`)
		if v := c.healthStatus(); !contains(v.Notices[0], "all replicas of 3 regions", "only on host a", "set rules auto", "--to 3") {
			t.Errorf("%+v", v)
		}
		c.setRulesMode(metasrvpb.PolicyMode_POLICY_MODE_AUTO)
		time.Sleep(4 * time.Minute) // the scheduler waits until a restarted node has settled
		c.metricsHave("metasrv_cluster_notices 0")
	})
}

func TestDropThatWaitsForADeadNodeIsANotice(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		c.table("t", 1, 1)
		c.bringDown(c.node(1))
		c.dropTable("t")
		c.metricsHave("metasrv_cluster_notices 1")
		if v := c.healthStatus(); v.State != health.Healthy || !contains(v.Notices[0], "1 dropped table", "metactl node remove 1 --force") {
			t.Errorf("%+v", v)
		}
		c.run(removeNode(1, true, false))
		c.metricsHave("metasrv_cluster_notices 0")
	})
}

// Most tables are created without a number of replicas, and then their routes store none.
func TestTableWithDefaultReplicasIsShortToo(t *testing.T) {
	for name, fault := range map[string]func(c *scenario, region uint64, follower *datanode){
		"a follower is down":        func(c *scenario, _ uint64, n *datanode) { c.bringDown(n) },
		"a follower is not in sync": func(c *scenario, region uint64, n *datanode) { c.fallBehind(region, n) },
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
				region := c.table("t", 1, 0)[0]
				_, followers, _ := c.roles(region)
				fault(c, region, followers[0])
				c.metricsHave("metasrv_regions_short_of_replicas 1", `metasrv_cluster_health{state="degraded"} 1`)
				if v := c.healthStatus(); !contains(v.Problems[0], "1 region is short of complete replicas", fmt.Sprint("node ", followers[0].id)) {
					t.Errorf("%+v", v)
				}
			})
		})
	}
}
