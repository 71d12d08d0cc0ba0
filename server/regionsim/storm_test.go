package regionsim

import (
	"strings"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// More than half of the datanodes fall silent. Failover must halt until enough nodes are back, or
// until the limit is raised.
func TestStorm(t *testing.T) {
	runScenario(t, 5, neverDown, func(t *testing.T, c *scenario) {
		regions := c.table("t", 20, 5)
		storm := func() bool {
			return strings.Contains(c.config().GetFailover().GetPaused(), "3 of 5 datanodes are silent")
		}
		led, silent := c.ledBy(regions), c.nodes[:3]
		for _, n := range silent {
			n.kill()
		}
		c.eventually("the storm is seen", storm)
		c.awaitFailed(silent...)
		for _, n := range silent {
			c.wantKeepsLeading(regions, n)
		}
		c.node(3).start()
		c.awaitFailover(c.node(1), regions...)
		c.awaitFailover(c.node(2), regions...)
		if now := c.ledBy(regions)[3]; now < led[3] {
			t.Errorf("node 3 came back and leads %d regions of %d", now, led[3])
		}
		c.awaitLeases(regions...)
		// The silent nodes 1 and 2 still count.
		c.node(4).kill()
		c.eventually("the storm is seen again", storm)
		c.wantKeepsLeading(regions, c.node(4))
		c.configure(setMaxFailed(60))
		c.awaitLeases(regions...)
	})
}

// killSoleReplicaNode kills node 1, which leads regions that have no other replica. It returns the
// regions of a table with three replicas, after other nodes lead them.
func (c *scenario) killSoleReplicaNode() []uint64 {
	c.t.Helper()
	alone, regions := c.table("alone", 3, 1), c.table("t", 12, 3)
	if c.ledBy(alone)[1] == 0 {
		c.t.Fatalf("node 1 leads nothing alone: %v", c.ledBy(alone))
	}
	c.node(1).kill()
	c.awaitFailover(c.node(1), regions...)
	return regions
}

// Node 1 died long ago, and still leads regions that have no other replica. Then node 2 dies. These
// failures are too far apart to halt failover, so node 3 must lead the regions of node 2. A new
// metasrv leader can't know when node 1 died. It counts from the start of its term.
func TestOldFailureIsNoStorm(t *testing.T) {
	runScenario(t, 3, neverDown, func(_ *testing.T, c *scenario) {
		regions := c.killSoleReplicaNode()
		c.awaitLeases(regions...)
		c.changeLeader()
		time.Sleep(2 * lease)
		c.awaitLeases(regions...)
		c.node(2).kill()
		c.awaitFailover(c.node(2), regions...)
		c.awaitLeases(regions...)
	})
}

// Three of five nodes die one after the other. Each dies after other nodes lead the regions of the
// previous node. This must not halt failover either.
func TestSuccessiveFailuresAreNoStorm(t *testing.T) {
	runScenario(t, 5, timeouts{suspectAfter: 2 * interval, downAfter: lease}, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 20, 5)
		for _, n := range c.nodes[:3] {
			n.kill()
			c.awaitFailover(n, regions...)
			c.awaitLeases(regions...)
		}
	})
}

// Two of three nodes die within --down-after of each other. The first node keeps a region that has
// no other replica. That must not halt failover forever.
func TestStormEndsWhenNoRegionCanFailOver(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		regions := c.killSoleReplicaNode()
		c.node(2).kill()
		c.awaitFailover(c.node(2), regions...)
	})
}

func TestLargerZoneFailsOverIfAllowed(t *testing.T) {
	runShrinking(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		for _, zone := range []string{"a", "a", "b"} {
			c.join(func(n *datanode) { n.zone = zone })
		}
		regions := c.table("t", 6, 2)
		c.awaitStatus(`the loss of zone "a" would stop failover`, "metactl config set zone-failover on")
		c.bringDown(c.nodes[:2]...)
		c.wantKeepsLeading(regions, c.node(1))
		c.awaitStatus(`if zone "a" is lost`, "metactl config set zone-failover on")
		c.configure(&metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_ZoneFailover{ZoneFailover: true}})
		c.awaitWrites(regions...)
		c.node(1).start()
		c.node(2).start()
		c.awaitReplicated(regions, 2, 0)
		if time.Sleep(2 * interval); len(c.healthStatus().Notices) > 0 {
			t.Error(c.healthStatus().Notices)
		}
	})
}
