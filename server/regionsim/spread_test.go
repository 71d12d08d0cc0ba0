package regionsim

import (
	"fmt"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A datanode sends heartbeats while it opens its replicas. A handover to such a replica would fail,
// and its region would then stay for an hour.
func TestLeadersReturnWhenTheReplicasAreOpen(t *testing.T) {
	suite.Simulation(t)
	for _, opening := range []time.Duration{20 * time.Second, 100 * time.Second, 4 * time.Minute} {
		t.Run(opening.String(), func(t *testing.T) {
			runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
				regions := c.table("t", 9, 3)
				c.awaitWrites(regions...)
				time.Sleep(time.Minute)
				open := c.node(3).restartClosed()
				c.eventually("node 3 has lost its leaders", func() bool { return c.ledBy(regions)[3] == 0 })
				time.Sleep(opening)
				for _, p := range c.procedures(&metasrvpb.ListProceduresRequest{Ended: true}) {
					if p.GetState() != done {
						t.Errorf("while node 3 opens its replicas: %v", p)
					}
				}
				open()
				c.within(20*time.Second, "node 3 leads a third of the regions", func() bool { return c.ledBy(regions)[3] == 3 })
				c.awaitWrites(regions...)
			})
		})
	}
}

// A drain hands over the leaders of its node first. The spreading of leaders must not return them,
// although the node has just come back and leads the fewest regions.
func TestLeadersStayAwayFromADrainedNode(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		regions := c.table("t", 9, 3)
		c.awaitWrites(regions...)
		c.bringDown(c.node(3))
		id := c.start(drain(3)) // no node can take the replicas
		c.node(3).start()
		time.Sleep(90 * time.Second)
		if led := c.ledBy(regions); led[3] != 0 {
			t.Errorf("during the drain, the nodes lead %v", led)
		}
		c.cancel(id)
		c.within(20*time.Second, "node 3 leads a third of the regions", func() bool { return c.ledBy(regions)[3] == 3 })
	})
}

// The replicas of a datanode stay in sync for some seconds after its restart. A rule must not make
// one of them lead before it is open.
func TestRuleWaitsForAnOpenReplica(t *testing.T) {
	for _, ahead := range []time.Duration{time.Second, 3 * time.Second} {
		t.Run(ahead.String(), func(t *testing.T) {
			runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
				region := c.table("t", 1, 2)[0]
				_, followers, _ := c.roles(region)
				next := followers[0]
				round := c.quorum.heardFrom().Add(30 * time.Second)
				time.Sleep(time.Until(round.Add(-ahead)))
				open := next.restartClosed()
				c.setRule(true, fmt.Sprint(next.id%2))
				time.Sleep(15 * time.Second)
				if all := c.procedures(&metasrvpb.ListProceduresRequest{Ended: true}); len(all) > 0 {
					t.Errorf("while the replica is closed: %v", all)
				}
				open()
				c.eventually("the follower leads", func() bool { return c.leaderOf(region) == next })
			})
		})
	}
}
