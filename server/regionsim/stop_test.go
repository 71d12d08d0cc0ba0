package regionsim

import (
	"context"
	"slices"
	"testing"
	"time"
)

// stop ends the process like SIGTERM, and returns the outcome of its handover.
func (n *datanode) stop() error {
	n.c.mu.Lock()
	p := n.process
	n.c.mu.Unlock()
	if p == nil {
		return errUnreachable
	}
	defer n.kill()
	ctx, cancel := context.WithTimeout(p.ctx, 10*time.Second)
	defer cancel()
	return p.task.PrepareStop(ctx)
}

func (f *fault) orderlyStop() {
	n, done := f.reserveNode()
	if n == nil {
		return
	}
	defer done()
	f.note("node %d gets SIGTERM", n.id)
	n.change(func() { n.hasFailed = true }) // metasrv avoids it during the handover
	f.note("node %d has stopped: %v", n.id, n.stop())
	f.pause(f.upTo(10 * time.Second))
	n.start()
}

func TestRollingRestartStallsNoWrite(t *testing.T) {
	for name, prepare := range map[string]func(*scenario, []uint64){
		"plain":              func(*scenario, []uint64) {},
		"maintenance":        func(c *scenario, _ []uint64) { c.configure(beginMaintenance("upgrade")) },
		"new metasrv leader": func(c *scenario, _ []uint64) { c.changeLeader() },
		"during a copy": func(c *scenario, regions []uint64) {
			n := c.join(func(n *datanode) { n.stalled = true })
			c.start(add(regions[0], n.id))
		},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
				regions := slices.Concat(c.table("two", 6, 2), c.table("three", 6, 3))
				time.Sleep(2 * time.Second)
				prepare(c, regions)
				for _, n := range c.nodes[:3] {
					if err := n.stop(); err != nil {
						t.Errorf("node %d: %v", n.id, err)
					}
					time.Sleep(2 * time.Second)
					n.start()
					c.awaitRegistered(n)
				}
				c.awaitWrites(regions...)
				c.mu.Lock()
				defer c.mu.Unlock()
				for _, g := range c.regions {
					if g.longestGap > 500*time.Millisecond {
						t.Errorf("region %d was not written for %s", g.id, g.longestGap)
					}
				}
			})
		})
	}
}

// refuseNodes makes all members refuse the connections of datanodes, as if they had ended.
func (c *scenario) refuseNodes() {
	for _, n := range c.nodes {
		for _, member := range endpoints {
			c.net.Refuse(n.ip, member)
		}
	}
}

func TestStopOutlastsASlowElection(t *testing.T) {
	for _, lostAfter := range []time.Duration{0, 120 * time.Millisecond} {
		runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
			regions, n := c.table("t", 6, 3), c.nodes[0]
			c.awaitWrites(regions...)
			_, next := c.leader()
			stopped := make(chan error, 1)
			c.work.Go(func() { stopped <- n.stop() })
			time.Sleep(lostAfter)
			c.stopMetasrv()
			time.Sleep(7 * time.Second)
			c.inLongOutage.Store(false)
			c.lead(next)
			if err := <-stopped; err != nil {
				t.Fatalf("leader lost after %s: %v", lostAfter, err)
			}
			for _, region := range regions {
				if c.inSync(region, n) {
					t.Errorf("region %d still waits for the stopped node", region)
				}
			}
			c.awaitWrites(regions...)
		})
	}
}

func TestStopDoesNotWaitInVain(t *testing.T) {
	for name, test := range map[string]struct {
		replicas uint32
		prepare  func(*scenario)
		limit    time.Duration
	}{
		"one replica":    {1, func(*scenario) {}, time.Second},
		"all nodes stop": {2, func(c *scenario) { c.work.Go(func() { _ = c.nodes[1].stop() }) }, time.Second},
		"dead followers": {2, func(c *scenario) { c.bringDown(c.nodes[1]) }, time.Second},
		"no metasrv":     {2, (*scenario).refuseNodes, 4 * time.Second},
		"metasrv stops too": {2, func(c *scenario) {
			c.stopMetasrv()
			time.AfterFunc(4*time.Second, c.refuseNodes)
		}, 5 * time.Second},
		"unreachable metasrv": {2, func(c *scenario) {
			c.refuseNodes()
			for _, member := range endpoints {
				c.net.Cut(member)
				c.net.Accept(c.nodes[0].ip, member)
			}
			c.stopMetasrv()
		}, 4 * time.Second},
	} {
		runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
			c.awaitWrites(c.table("t", 4, test.replicas)...)
			test.prepare(c)
			began := time.Now()
			if err := c.nodes[0].stop(); time.Since(began) > test.limit {
				t.Errorf("%s: the stop took %s: %v", name, time.Since(began), err)
			}
		})
	}
}

// A node that is killed in its handover leads again after its restart, although failover is off.
func TestInterruptedStopLeavesNothingBehind(t *testing.T) {
	for delay := time.Duration(0); delay < 300*time.Millisecond; delay += 40 * time.Millisecond {
		runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
			regions, n := c.table("t", 4, 2), c.nodes[0]
			c.configure(beginMaintenance("upgrade"))
			c.work.Go(func() { _ = n.stop() })
			time.Sleep(delay)
			n.kill()
			time.Sleep(time.Second)
			n.start()
			time.Sleep(5 * time.Second)
			c.awaitLeases(regions...)
			c.awaitWrites(regions...)
		})
	}
}
