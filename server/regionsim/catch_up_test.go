package regionsim

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/startup"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// startProbed starts a datanode with the kit's probe.
func (n *datanode) startProbed() *startup.Probe {
	n.start()
	probe := &startup.Probe{}
	n.change(func() {
		p := n.process
		p.work.Go(func() { probe.AwaitCatchUp(p.ctx, p.library, p.manager.CatchUpRequest) })
	})
	return probe
}

func (c *scenario) awaitReady(probe *startup.Probe, limit time.Duration, want string) {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if ready, reason := probe.Ready(); ready && contains(reason, want) {
			return
		} else if ready || time.Since(began) > limit {
			c.t.Fatalf("ready is %t after %s: %s", ready, time.Since(began), reason)
		}
	}
}

func (c *scenario) wantUnready(probe *startup.Probe, after time.Duration, want string) {
	c.t.Helper()
	time.Sleep(after)
	if ready, reason := probe.Ready(); ready || !contains(reason, want) {
		c.t.Fatalf("ready is %t: %q, want the reason %q", ready, reason, want)
	}
}

func (c *scenario) wantInSync(n *datanode, regions []uint64) {
	c.t.Helper()
	for _, region := range regions {
		if !c.inSync(region, n) || !n.has(region) {
			c.t.Errorf("node %d is ready, but not in sync in region %d", n.id, region)
		}
	}
}

func TestProbeWaitsUntilTheFollowerIsInSync(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 1, 3)
		_, followers, _ := c.roles(regions[0])
		n := followers[0]
		c.fallBehind(regions[0], n)
		c.fallBehind(regions[0], followers[1])
		c.bringDown(followers[1]) // an unrelated problem
		n.kill()
		probe := n.startProbed()
		c.wantUnready(probe, 5*time.Second, "not in sync")
		c.changeLeader()
		c.wantUnready(probe, 20*time.Second, "not in sync")
		n.change(func() { n.stalled = false })
		c.awaitReady(probe, 20*time.Second, "caught up")
		c.wantInSync(n, regions)

		c.fallBehind(regions[0], n)
		time.Sleep(5 * time.Second)
		c.awaitReady(probe, 0, "caught up")
	})
}

func TestProbeDistrustsAnInSyncSetFromBeforeTheRestart(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 1, 2)
		_, followers, _ := c.roles(regions[0])
		n := followers[0]
		n.kill()
		n.isolate()
		probe := n.startProbed()
		c.wantUnready(probe, time.Second, "has not reached this process")
		c.wantInSync(n, regions)
		n.change(func() { clear(c.severed) })
		c.awaitReady(probe, 10*time.Second, "caught up")
	})
}

func TestProbeWaitsUntilAnEmptiedDiskIsRefilled(t *testing.T) {
	runScenario(t, 3, defaults, func(_ *testing.T, c *scenario) {
		regions, n := c.table("t", 12, 3), c.node(1)
		n.kill()
		n.change(func() { n.disk = newDisk("empty") })
		c.awaitReady(n.startProbed(), 2*time.Minute, "caught up")
		c.wantInSync(n, regions)
	})
}

// Each datanode starts once the previous one is ready, at the former address of the next one.
func TestProbeLetsAClusterStartCold(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		regions, nodes := c.table("t", 6, 3), []*datanode{c.node(1), c.node(2), c.node(3)}
		resume := c.stopMetasrv()
		for i, n := range nodes {
			n.kill()
			n.change(func() { n.name = nodes[(i+1)%3].ip })
		}
		resume()
		for _, n := range nodes {
			c.awaitReady(n.startProbed(), 30*time.Second, "caught up")
		}
		c.wantInSync(nodes[2], regions)
		c.awaitWrites(regions...)
	})
}

func TestProbePassesWhileMetasrvIsDown(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		defer c.stopMetasrv()()
		c.node(1).kill()
		probe := c.node(1).startProbed()
		c.wantUnready(probe, 10*time.Second, "waits for metasrv")
		c.awaitReady(probe, 12*time.Second, "not checked")
	})
}

func TestProbeChecksTheReplicasAfterAnOutage(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		_, followers, _ := c.roles(region)
		n := followers[0]
		c.fallBehind(region, n)
		n.kill()
		for _, member := range endpoints {
			c.net.Hold(n.ip, member)
		}
		probe := n.startProbed()
		c.awaitReady(probe, 22*time.Second, "not checked")
		for _, member := range endpoints {
			c.net.Release(n.ip, member)
		}
		c.wantUnready(probe, 20*time.Second, "not in sync")
		n.change(func() { n.stalled = false })
		c.awaitReady(probe, 20*time.Second, "caught up")
	})
}

func TestProbePassesInQuarantine(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		_, followers, _ := c.roles(region)
		n := followers[0]
		c.fallBehind(region, n)
		c.restoreFrom(c.backUp())
		n.kill()
		c.awaitReady(n.startProbed(), 5*time.Second, "caught up")
	})
}

func TestProbeFailsForAProcessThatIsNotRegistered(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		probe := &startup.Probe{}
		c.work.Go(func() {
			probe.AwaitCatchUp(c.ctx, c.operator, func() *metasrvpb.CheckCatchUpRequest {
				return &metasrvpb.CheckCatchUpRequest{NodeId: 1, Incarnation: new(uint64(0))}
			})
		})
		c.wantUnready(probe, time.Minute, "has not registered this process")
	})
}
