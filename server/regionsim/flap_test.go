package regionsim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// stallThreshold is the time without an acknowledged write from which a region counts as stalled.
const stallThreshold = 500 * time.Millisecond

// stalledDuring returns for how long at least one region was stalled while do ran.
func (c *scenario) stalledDuring(do func()) (stalled time.Duration) {
	const step = 50 * time.Millisecond
	var watcher sync.WaitGroup
	done := make(chan struct{})
	watcher.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(step):
			}
			c.mu.Lock()
			if slices.ContainsFunc(c.regions, func(g *region) bool { return len(g.targets) == 0 && time.Since(g.last) > stallThreshold }) {
				stalled += step
			}
			c.mu.Unlock()
		}
	})
	do()
	close(done)
	watcher.Wait()
	return stalled
}

// wantNoStall checks that no region stalls while do runs.
func (c *scenario) wantNoStall(do func()) {
	c.t.Helper()
	if stalled := c.stalledDuring(do); stalled > 0 {
		c.t.Errorf("writes stalled for %s: %s", stalled, c.regionProblems())
	}
}

// flapNotices returns the notices about flapping nodes and links.
func (c *scenario) flapNotices() string {
	c.t.Helper()
	notices := slices.DeleteFunc(c.healthStatus().Notices, func(text string) bool { return !strings.Contains(text, " flapping") })
	return strings.Join(notices, "\n")
}

func (c *scenario) isOnProbation(n *datanode) bool {
	c.t.Helper()
	return strings.Contains(c.status(n).GetProblem(), " flapping")
}

func (c *scenario) wantFlapNotice(prefix string) {
	c.t.Helper()
	if got := c.flapNotices(); !strings.HasPrefix(got, prefix) || strings.Contains(got, "\n") {
		c.t.Errorf("the notices are %q, want one that begins with %q", got, prefix)
	}
}

func (c *scenario) wantNoLeaders(regions []uint64, nodes ...*datanode) {
	c.t.Helper()
	led := c.ledBy(regions)
	for _, n := range nodes {
		if led[n.id] > 0 {
			c.t.Errorf("node %d leads %d regions", n.id, led[n.id])
		}
	}
}

// runInZones runs a scenario on datanodes in the zones a, b and c, in turn. Region leaders shrink
// their in-sync sets.
func runInZones(t *testing.T, nodes int, timeouts timeouts, test func(*testing.T, *scenario)) {
	t.Helper()
	runShrinking(t, 0, timeouts, func(t *testing.T, c *scenario) {
		for i := range nodes {
			c.join(func(n *datanode) { n.zone = string(rune('a' + i%3)) })
		}
		test(t, c)
	})
}

// startProbation lets some datanodes flap until they are on probation, and returns their outage.
func (c *scenario) startProbation(nodes ...*datanode) outage {
	o := c.ofZone(nodes...)
	c.flap(o, 3*time.Second, 6*time.Second, 4)
	return o
}

func TestFlappingZoneStopsStallingTheOthers(t *testing.T) {
	suite.Simulation(t)
	for _, seconds := range [][2]time.Duration{{3, 6}, {2, 4}, {5, 15}, {10, 30}} {
		away, period := seconds[0]*time.Second, seconds[1]*time.Second
		t.Run(fmt.Sprint(away, " of ", period), func(t *testing.T) {
			runInZones(t, 6, noRepairs, func(t *testing.T, c *scenario) {
				regions := c.table("t", 6, 3)
				zone := c.ofZone(c.node(3), c.node(6))
				time.Sleep(15 * time.Second) // until the balancer plans
				c.flap(zone, away, period, 4)
				c.wantNoStall(func() { c.flap(zone, away, period, 2) })
				for _, p := range c.procedures(&metasrvpb.ListProceduresRequest{Ended: true}) {
					if p.GetTargetNodeId()%3 == 0 {
						t.Errorf("a procedure has chosen the flapping zone: %v", p)
					}
				}
				c.wantNoLeaders(regions, c.node(3), c.node(6))
				wantStatus := func() {
					c.wantFlapNotice(`zone "c" is flapping: datanodes 3 and 6 have`)
					if status := c.healthStatus(); len(status.Problems) != 1 || len(status.Causes) > 0 || !c.statusSays("Fix the fault of node") {
						t.Errorf("the problems are %q, with the causes %v", status.Problems, status.Causes)
					}
				}
				wantStatus()
				zone(true)
				time.Sleep(5 * time.Second)
				wantStatus()
				zone(false)
				c.within(7*period+40*time.Second, "the probation ends", func() bool { return !c.isOnProbation(c.node(3)) && !c.isOnProbation(c.node(6)) })
				c.eventually("the cluster is healthy", func() bool { return c.healthStatus().State == health.Healthy })
			})
		})
	}
}

func TestFlappingNodeIsNamedWhateverFails(t *testing.T) {
	suite.Simulation(t)
	outages := map[string]func(c *scenario, n *datanode) outage{
		"all its links":      func(c *scenario, n *datanode) outage { return c.ofZone(n) },
		"its links to peers": func(c *scenario, n *datanode) outage { return c.ofPeerLinks(n) },
		"its heartbeats":     func(c *scenario, n *datanode) outage { return c.ofHeartbeats(n) },
		"its process": func(_ *scenario, n *datanode) outage {
			return func(paused bool) {
				if paused {
					n.sleep()
				} else {
					n.wake()
				}
			}
		},
	}
	for name, outageOf := range outages {
		for _, count := range []uint32{1, 6} {
			t.Run(fmt.Sprint(name, ", regions: ", count), func(t *testing.T) {
				runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
					regions := c.table("t", count, 3)
					n := c.leaderOf(regions[0])
					o := outageOf(c, n)
					c.flap(o, 2500*time.Millisecond, 6*time.Second, 5)
					c.wantNoStall(func() { c.flap(o, 2500*time.Millisecond, 6*time.Second, 3) })
					c.wantNoLeaders(regions, n)
					c.wantFlapNotice(fmt.Sprintf("datanode %d at %s is flapping", n.id, n.addr()))
					for _, other := range c.nodes {
						if want := other != n || name == "its heartbeats"; c.inSync(regions[0], other) != want {
							t.Errorf("node %d is in sync: %t, want %t", other.id, !want, want)
						}
					}
				})
			})
		}
	}
}

func TestFlappingLinkHoldsBackOnlyTheFollowersBehindIt(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		regions := c.table("t", 3, 3)
		link := func(broken bool) { c.node(1).change(func() { c.severed[pair(1, 3)] = broken }) }
		c.wantNoElection(regions, func() {
			c.flap(link, 3*time.Second, 6*time.Second, 4)
			c.wantNoStall(func() { c.flap(link, 3*time.Second, 6*time.Second, 10) })
		})
		c.wantFlapNotice("links between datanodes are flapping: from node 3 to node 1")
		for _, region := range regions {
			want := map[uint64][]uint64{1: {1, 2}, 2: {1, 2, 3}, 3: {2, 3}}
			if l := c.layout(region); !slices.Equal(l.inSync, want[l.leader]) {
				t.Errorf("region %d is %+v", region, l)
			}
		}
	})
}

func TestFiveReplicasDoWithoutTwoInAFlappingZone(t *testing.T) {
	runInZones(t, 5, noRepairs, func(_ *testing.T, c *scenario) {
		c.table("t", 5, 5)
		zone := c.startProbation(c.node(1), c.node(4))
		c.wantNoStall(func() { c.flap(zone, 3*time.Second, 6*time.Second, 2) })
	})
}

func TestFollowerOnProbationJoinsIfItsRegionNeedsIt(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		strict := c.table("strict", 1, 3, func(r *metasrvpb.CreateRequest) { r.MinInSyncReplicas = 3 })[0]
		usual := c.table("usual", 1, 3)[0]
		n := c.node(3)
		c.startProbation(n)
		if !c.inSync(strict, n) {
			t.Error("it is out of sync, although the minimum needs it")
		}
		if c.inSync(usual, n) {
			t.Error("it is in sync, although two other copies are")
		}
		c.leaderOf(usual).kill()
		c.within(6*time.Second, "it is the second copy", func() bool { return c.inSync(usual, n) })
		c.wantNoLeaders([]uint64{usual}, n)
		c.awaitWrites(usual)
		time.Sleep(defaults.downAfter) // or else the two failures would count as a storm
		c.leaderOf(usual).kill()
		c.within(6*time.Second, "it leads, because no other node can", func() bool { return c.layout(usual).leader == n.id })
		c.wantFlapNotice("datanode 3 ")
	})
}

func TestNodeOnProbationGetsNoLeaders(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		regions := c.table("t", 6, 3)
		n := c.node(3)
		c.flap(c.ofHeartbeats(n), 2500*time.Millisecond, 6*time.Second, 15) // its followers stay in sync
		if p := c.awaitEnd(c.start(transfer(regions[0], n.id))); !contains(p.GetError(), "node 3 is flapping") {
			t.Errorf("a transfer to the node ended as %v", p)
		}
		c.wantNoLeaders(regions, n)
		regions = append(regions, c.table("new", 6, 3)...)
		c.wantNoLeaders(regions, n)
		if err := c.node(2).stop(); err != nil {
			t.Fatal(err)
		}
		c.wantNoLeaders(regions, n)
		c.node(2).start()
		c.awaitReplicated(regions, 3, 0)
		c.start(drain(1))
		c.eventually("the drained node leads nothing", func() bool { return c.ledBy(regions)[1] == 0 })
		c.wantNoLeaders(regions, n)
		c.node(2).kill()
		c.eventually("the drained node takes over", func() bool { return c.ledBy(regions)[1] == len(regions) })
		c.wantFlapNotice("datanode 3 ")
	})
}

func TestProbationOutlastsTheMetasrvLeader(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		c.table("t", 3, 3)
		zone := c.startProbation(c.node(3))
		c.changeLeader()
		time.Sleep(2 * time.Second)
		c.wantNoStall(func() { c.flap(zone, 3*time.Second, 6*time.Second, 2) })
		c.wantFlapNotice("datanode 3 ")
		c.within(time.Minute, "the probation ends", func() bool { return !c.isOnProbation(c.node(3)) })
	})
}

func TestOrdinaryOutagesCauseNoProbation(t *testing.T) {
	outages := map[string]func(c *scenario){
		"restarts": func(c *scenario) {
			for _, n := range c.nodes {
				n.kill()
				time.Sleep(3 * time.Second)
				n.start()
				time.Sleep(9 * time.Second)
			}
		},
		"outages of metasrv": func(c *scenario) {
			resume := c.stopMetasrv()
			time.Sleep(5 * time.Second)
			resume()
		},
		"changes of the metasrv leader": (*scenario).changeLeader,
		"no datanode reaches metasrv":   func(c *scenario) { c.flap(c.ofHeartbeats(c.nodes...), 2500*time.Millisecond, 3*time.Second, 1) },
	}
	for name, cause := range outages {
		t.Run(name, func(t *testing.T) {
			runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
				regions := c.table("t", 3, 3)
				for range 4 {
					cause(c)
					time.Sleep(3 * time.Second)
					if notices := c.flapNotices(); notices != "" {
						t.Fatal(notices)
					}
				}
				for _, region := range regions {
					if l := c.layout(region); len(l.inSync) != 3 {
						t.Errorf("region %d is %+v", region, l)
					}
				}
			})
		})
	}
}

func TestLastingFlapRebuildsEachReplicaOnce(t *testing.T) {
	runInZones(t, 6, timeouts{defaults.suspectAfter, defaults.downAfter, 40 * time.Second}, func(t *testing.T, c *scenario) {
		regions := c.table("t", 2, 3)
		rebuilds := func() int { return len(c.procedures(&metasrvpb.ListProceduresRequest{Ended: true})) }
		zone := c.ofZone(c.node(3), c.node(6))
		c.flap(zone, 3*time.Second, 6*time.Second, 6)
		c.within(70*time.Second, "the probation ends", func() bool { return !c.isOnProbation(c.node(3)) && !c.isOnProbation(c.node(6)) })
		if n := rebuilds(); n > 0 {
			t.Errorf("%d procedures ran because of a short flap", n)
		}
		c.flap(zone, 3*time.Second, 6*time.Second, 25)
		if n := rebuilds(); n != len(regions) {
			t.Errorf("%d procedures ran, want one for each of %d regions", n, len(regions))
		}
		c.awaitReplicated(regions, 3, 3)
		c.awaitReplicated(regions, 3, 6)
	})
}
