package regionsim

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// setRule sets the rule "r". Nodes with odd ids have the label side=1, the others side=0.
func (c *scenario) setRule(leaders bool, side string) {
	rule := &metasrvpb.PlacementRule{Name: "r", Leaders: leaders, Require: map[string]string{"side": side}}
	must(c.operator.Scheduler().ConfigureScheduler(c.ctx, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Rule{Rule: rule}}))(c)
}

func TestViolatedRuleIsAProblem(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		says := func(parts ...string) {
			c.eventually(parts[0], func() bool { p := c.healthStatus().Problems; return len(p) == 1 && contains(p[0], parts...) })
		}
		c.table("t", 2, 1)
		c.setRule(false, "0")
		says(`"r" is violated by 2 regions`, "no live datanode has side=0", "rule remove r")
		c.metricsHave(`metasrv_placement_rule_violations{rule="r"} 2`)
		c.join(withLoadReports)
		c.metricsHave(`metasrv_placement_rule_violations{rule="r"} 0`, "metasrv_cluster_problems 0")
	})
}

func TestNewTableAndRepairFollowRules(t *testing.T) {
	runScenario(t, 6, defaults, func(t *testing.T, c *scenario) {
		c.setRule(false, "0")
		regions := c.table("t", 3, 2)
		for _, region := range regions {
			if l := c.layout(region); l.inSync[0]%2+l.inSync[1]%2 != 0 {
				t.Errorf("the new region %d is %+v", region, l)
			}
		}
		c.bringDown(c.node(2))
		for _, region := range regions {
			c.within(15*time.Minute, "nodes 4 and 6 have the region", func() bool { return c.inSync(region, c.node(4)) && c.inSync(region, c.node(6)) })
		}
	})
}

func TestFailoverFollowsRules(t *testing.T) {
	runScenario(t, 4, noRepairs, func(_ *testing.T, c *scenario) {
		c.setRule(true, "0")
		regions := c.table("t", 4, 4)
		c.awaitWrites(regions...)
		c.bringDown(c.node(2))
		c.eventually("node 4 leads all regions", func() bool { return c.ledBy(regions)[4] == len(regions) })
		c.bringDown(c.node(4))
		c.awaitWrites(regions...)
		c.changeLeader()
		c.metricsHave(`metasrv_placement_rule_violations{rule="r"} 0`)
	})
}
