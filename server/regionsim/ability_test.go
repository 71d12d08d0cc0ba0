package regionsim

import (
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var lacksAbility = precondition("NODE_LACKS_ABILITY")

// requiresAlter makes a new table require ABILITY_ALTER.
func requiresAlter(r *metasrvpb.CreateRequest) { r.Schema.Version = 1 }

// restartAs upgrades or downgrades a datanode.
func (c *scenario) restartAs(n *datanode, oldRelease bool) {
	n.kill()
	n.change(func() { n.oldRelease = oldRelease })
	n.start()
	c.eventually("the node has registered", func() bool { return (c.status(n).GetInfo().GetAbilities() == nil) == oldRelease })
}

func TestAbilitiesBindCreationDrainAndRepair(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 1, defaults, func(t *testing.T, c *scenario) {
		old, request := c.join(asOldRelease), clienttest.HashTable("t", 1, 0)
		requiresAlter(request)
		if _, err := c.createTable(request); refusalOf(err) != lacksAbility || !contains(err.Error(), "upgrade node 2") {
			t.Fatalf("a table with the default number of replicas: %v", err)
		}
		third := c.join()
		region := c.table("t", 1, 2, requiresAlter)[0]
		c.wantRefused(add(region, old.id), lacksAbility)
		c.wantRefused(migrate(region, 1, old.id), lacksAbility)
		id := c.start(drain(1))
		c.awaitBlocked(id, "without the ability alter (upgrade node 2)")
		c.restartAs(old, false)
		c.wantEndState(id, done)

		old = c.join(asOldRelease)
		c.bringDown(third)
		time.Sleep(15 * time.Minute)
		if old.has(region) {
			t.Fatal("the region was repaired on a datanode without the ability")
		}
		c.restartAs(old, false)
		c.eventually("the region is repaired", func() bool { return c.inSync(region, old) })
	})
}

func TestAbilitiesBindTheBalancer(t *testing.T) {
	suite.Simulation(t)
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		c.join(withLoadReports)
		regions := c.table("busy", 4, 1, requiresAlter)
		c.join(withLoadReports, asOldRelease)
		c.join(withLoadReports)
		c.within(25*time.Minute, "node 3 leads half of the regions", func() bool { return c.ledBy(regions)[3] == 2 })
	})
}

func TestAbilitiesOfADowngradedDatanode(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3, requiresAlter)[0]
		leader, followers, _ := c.roles(region)
		old := followers[0]
		c.restartAs(old, true)
		c.awaitStatus("lacks the ability alter", "first start another datanode")
		c.join()
		c.eventually("the status names the node", func() bool {
			p := c.healthStatus().Problems
			return len(p) == 1 && contains(p[0], "lacks the ability alter, required by 1 replica", "metactl node drain")
		})
		if got := c.status(old).GetMissingAbilities(); !slices.Equal(got, []metasrvpb.Ability{metasrvpb.Ability_ABILITY_ALTER}) {
			t.Errorf("the node lacks %v", got)
		}
		c.wantRefused(transfer(region, old.id), lacksAbility)
		c.bringDown(leader)
		c.eventually("the other follower leads", func() bool { return c.layout(region).leader == followers[1].id })
		leader.start()
		c.run(drain(old.id))
		c.eventually("the cluster is healthy", func() bool { return len(c.healthStatus().Problems) == 0 })
	})
}

func TestAbilitiesAndExpressionsSurviveARestore(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		before := c.table("before", 1, 2, requiresAlter)
		backup := c.backUp()
		later := c.table("later", 2, 2, requiresAlter, func(r *metasrvpb.CreateRequest) {
			rule := &metasrvpb.ExpressionRule{Columns: r.PartitionRule.GetHash().Columns}
			for _, op := range []metasrvpb.PartitionOperator{metasrvpb.PartitionOperator_PARTITION_OPERATOR_EQUAL, metasrvpb.PartitionOperator_PARTITION_OPERATOR_NOT_EQUAL} {
				rule.Partitions = append(rule.Partitions, &metasrvpb.PartitionExpression{AnyOf: []*metasrvpb.PartitionTerm{{AllOf: []*metasrvpb.PartitionComparison{
					{Column: rule.Columns[0], Op: op, Value: &metasrvpb.Value{Kind: &metasrvpb.Value_StringValue{StringValue: "m"}}},
				}}}})
			}
			r.PartitionRule.Rule = &metasrvpb.PartitionRule_Expression{Expression: rule}
		})
		c.restoreFrom(backup)
		c.awaitTableState(later[0], tableAdopted)
		c.confirm(false)
		old := c.join(asOldRelease)
		for _, region := range slices.Concat(before, later) {
			c.wantRefused(add(region, old.id), lacksAbility)
		}
	})
}
