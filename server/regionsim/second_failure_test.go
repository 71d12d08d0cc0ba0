package regionsim

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/procedure"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The node of a region leader starts on an empty folder, because its volume isn't mounted. The node
// of the follower dies for good, and is elected before it counts as failed. Then the first node
// starts on its own disk, which has every acknowledged write.
func TestUnmountedLeaderStaysInSyncUntilItsSuccessorLeads(t *testing.T) {
	runScenario(t, 4, defaults, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		followers[0].change(func() { followers[0].misses = allInstructions })
		own := leader.mount(newDisk("not mounted"))
		c.awaitFailover(leader, region)
		followers[0].kill()
		time.Sleep(time.Minute)
		c.awaitProblem("with storage " + own.storage)
		leader.mount(own)
		c.awaitWrites(region)
	})
}

// Both nodes of a region stop. The follower starts on an older copy of its disk, and later the
// leader on its own disk. The follower must not lead in between.
func TestFollowerOnAnOldDiskIsNotElected(t *testing.T) {
	for name, test := range map[string]struct {
		// gap is the time between the failures. empty makes the copy before the first write.
		gap   time.Duration
		empty bool
	}{
		"both stop together":       {},
		"it is elected while dead": {gap: lease - interval/2},
		"the copy has no write":    {empty: true},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 5, noRepairs, func(t *testing.T, c *scenario) {
				region := c.table("t", 1, 2)[0]
				leader, followers, _ := c.roles(region)
				follower, old := followers[0], followers[0].backup()
				if test.empty {
					old.replicas[region].log, old.replicas[region].committed = nil, 0
				}
				time.Sleep(10 * interval)
				follower.change(func() { follower.misses = allInstructions })
				leader.kill()
				time.Sleep(test.gap)
				follower.kill()
				time.Sleep(time.Minute)
				follower.change(func() { follower.misses = nil })
				for range 2 {
					follower.mount(old)
					c.awaitProblem("its disk was set back")
					time.Sleep(3 * lease)
					if follower.hasLease(region) {
						t.Fatal("the follower leads")
					}
				}
				leader.start()
				c.awaitWrites(region)
				c.awaitReplicated([]uint64{region}, 2, 0)
			})
		})
	}
}

// A follower is put on the right disk again while the region leader is dead. It must lead.
func TestFollowerLeadsWhenItsLatestDiskIsBack(t *testing.T) {
	runScenario(t, 5, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		old := followers[0].backup()
		time.Sleep(10 * interval)
		c.bringDown(leader, followers[0])
		latest := followers[0].mount(old)
		c.awaitProblem("its disk was set back")
		followers[0].mount(latest)
		c.awaitWrites(region)
	})
}

// blockCopies creates two tables, and makes eight copies begin that can't go on. The regions of the
// first table are on the nodes 1 and 2 alone. Those of the second table are on node 3 too, and are
// returned. begin must cause the copies from node 2. That node is then killed.
func (c *scenario) blockCopies(begin func()) (others []uint64) {
	c.table("early", 8, 2)
	c.join()
	others = c.table("late", 4, 3)
	for range 3 {
		c.join(func(n *datanode) { n.stalled = true })
	}
	c.configure(setMaxFailed(100))
	// All eight copies come from one node, and they use up the budget of the cluster.
	limits := &metasrvpb.SchedulerLimits{Copies: proto.Uint32(8), CopiesPerNode: proto.Uint32(8)}
	must(c.operator.Scheduler().ConfigureScheduler(c.ctx, &metasrvpb.ConfigureSchedulerRequest{
		Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: limits},
	}))(c)
	begin()
	c.eventually("eight copies run", func() bool {
		copies := 0
		for r := range procedure.Running(c.quorum.View()) {
			if procedure.IsCopyingReplica(r) && r.TargetReplicaId != 0 {
				copies++
			}
		}
		return copies == 8
	})
	c.node(2).kill()
	for _, n := range c.nodes[3:] {
		n.change(func() { n.stalled = false })
	}
	return others
}

// Copies whose source has died must not keep other regions from being repaired.
func TestRepairsWithoutASourceBlockNoOthers(t *testing.T) {
	runScenario(t, 2, timeouts{defaults.suspectAfter, defaults.downAfter, 20 * time.Second}, func(_ *testing.T, c *scenario) {
		others := c.blockCopies(c.node(1).kill)
		c.within(3*time.Minute, "the other regions are rebuilt", func() bool {
			return !slices.ContainsFunc(others, func(region uint64) bool { return len(c.layout(region).inSync) < 3 || c.inSync(region, c.node(2)) })
		})
	})
}

// Copies whose source has died must not keep a drain from moving other regions.
func TestDrainGoesOnBesideCopiesWithoutASource(t *testing.T) {
	runScenario(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		others := c.blockCopies(func() {
			c.start(drain(1))
			c.eventually("node 1 leads nothing", func() bool { return c.status(c.node(1)).GetRegionLeaders() == 0 })
			c.node(1).kill()
		})
		c.within(time.Minute, "the other regions leave the node", func() bool {
			return !slices.ContainsFunc(others, func(region uint64) bool {
				return slices.ContainsFunc(c.region(region).GetReplicas(), func(r *metasrvpb.Replica) bool { return r.GetPeer().GetId() == 1 })
			})
		})
	})
}

// A region without a leader must not keep the others of its table from getting their replicas.
func TestResizeGoesOnBesideARegionWithoutASource(t *testing.T) {
	runScenario(t, 4, noRepairs, func(_ *testing.T, c *scenario) {
		regions := c.table("t", 2, 1)
		c.bringDown(c.leaderOf(regions[0]))
		c.start(setReplicas("t", 3))
		c.eventually("the other region has three replicas", func() bool { return len(c.layout(regions[1]).inSync) == 3 })
	})
}

// The network drops the packets of a holder. Holder.Lost must be closed before another holder gets
// the lock, wherever between two renewals the packets stop.
func TestHolderIsToldBeforeAnotherGetsItsLock(t *testing.T) {
	for _, after := range []time.Duration{0, time.Second, 3400 * time.Millisecond, 6 * time.Second} {
		runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
			const host = "10.0.2.2"
			library := must(client.New(c.clientConfig(c.net.Host(host))))(c)
			defer library.Close()
			lock := func(library *client.Client) *client.Lock {
				return must(must(library.OpenHolder(c.ctx, client.HolderConfig{}))(c).Lock(c.ctx, "x"))(c)
			}
			first := lock(library)
			time.Sleep(after)
			for _, m := range c.members {
				c.net.Hold(host, m.record.GetGrpcAddr())
				defer c.net.Release(host, m.record.GetGrpcAddr())
			}
			lock(c.operator)
			select {
			case <-first.Lost():
			default:
				t.Errorf("cut off after %s: another holder has the lock, but the first one was not told", after)
			}
		})
	}
}

// The leader is about to be replaced, but returns in time. It must get leases again, although a
// dead node has last reported that it lacks its replica of the region.
func TestLeaderThatReturnsInTimeGetsLeasesAgain(t *testing.T) {
	runScenario(t, 5, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3)[0]
		leader, followers, _ := c.roles(region)
		c.configure(&metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_LeaseMs{LeaseMs: 20_000}})
		time.Sleep(lease)
		own := leader.mount(newDisk("empty"))
		followers[0].mount(newDisk("new"))
		time.Sleep(2 * lease)
		followers[0].kill()
		leader.mount(own)
		time.Sleep(time.Minute)
		if !leader.hasLease(region) {
			t.Errorf("node %d leads, and node %d has no lease", c.leaderOf(region).id, leader.id)
		}
	})
}
