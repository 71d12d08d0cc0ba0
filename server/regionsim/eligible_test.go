package regionsim

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/clienttest"
	kit "github.com/metasrv/metasrv/client/datanode"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func setEligibleReplicas(on bool) *metasrvpb.ConfigureRequest {
	return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_EligibleLeaderReplicas{EligibleLeaderReplicas: on}}
}

// stopInTurn turns eligible leader replicas on, and stops the nodes of a new region one after the
// other. The last one returns last, if ever.
func (f *fault) stopInTurn() {
	f.configure("keep eligible leader replicas", setEligibleReplicas(true))
	request := clienttest.HashTable(fmt.Sprint("eligible", f.random.Uint32()), 1, 3)
	twoInSync(request)
	regions, err := f.createTable(request)
	if err != nil {
		return
	}
	var stopped []*datanode
	for _, r := range regions[0].record().GetReplicas() {
		f.pause(f.upTo(10 * time.Second))
		n := f.randomNode(func(n *datanode) bool { return n.id == r.NodeId && running(n) })
		if n == nil {
			continue
		}
		f.note("node %d stops in its turn", n.id)
		if f.random.IntN(2) == 0 {
			n.change(func() { n.hasFailed = true })
			_ = n.stop() // it ends in any case
		}
		n.kill()
		stopped = append(stopped, n)
	}
	for i, n := range stopped {
		if i == len(stopped)-1 && !f.awaitEnd() {
			return
		}
		f.note("node %d starts", n.id)
		n.start()
	}
}

// eligibleNodes returns the nodes with an eligible replica of region.
func (c *scenario) eligibleNodes(region uint64) (nodes []uint64) {
	c.t.Helper()
	for _, r := range c.region(region).GetReplicas() {
		if r.GetEligible() {
			nodes = append(nodes, r.GetPeer().GetId())
		}
	}
	return nodes
}

func (c *scenario) awaitEligible(region uint64, n *datanode) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("only node %d is eligible", n.id), func() bool { return slices.Equal(c.eligibleNodes(region), []uint64{n.id}) })
}

// belowMinimum is a region whose followers have failed one after the other.
type belowMinimum struct {
	region                  uint64
	leader, stale, eligible *datanode
}

// runBelowMinimum runs test with a region of three replicas and a minimum of two. Further nodes
// have no replica.
func runBelowMinimum(t *testing.T, nodes int, timeouts timeouts, test func(*testing.T, *scenario, belowMinimum)) {
	t.Helper()
	runShrinking(t, nodes, timeouts, func(t *testing.T, c *scenario) {
		c.configure(setEligibleReplicas(true))
		region := c.table("t", 1, 3, twoInSync)[0]
		leader, followers, _ := c.roles(region)
		c.bringDown(followers[0])
		c.awaitWrites(region)
		followers[1].kill()
		c.awaitEligible(region, followers[1])
		test(t, c, belowMinimum{region: region, leader: leader, stale: followers[0], eligible: followers[1]})
	})
}

func TestEligibleReplicaIsElectedWithoutAnOperator(t *testing.T) {
	for name, end := range map[string]func(*datanode){
		"killed":  (*datanode).kill,
		"stopped": func(n *datanode) { _ = n.stop() },
	} {
		t.Run(name, func(t *testing.T) {
			runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
				c.configure(setEligibleReplicas(true))
				regions := c.table("t", 3, 3, twoInSync)
				for _, n := range c.nodes {
					end(n)
					time.Sleep(2 * lease)
				}
				c.changeLeader()
				c.node(1).start()
				c.awaitStatus("Start node")
				c.node(2).start()
				c.awaitWrites(regions...) // with every acknowledged write
				c.node(3).start()
				c.awaitReplicated(regions, 3, 0)
				c.awaitCleanStatus()
			})
		})
	}
}

func TestLeaderCommitsNothingWithoutItsEligibleReplica(t *testing.T) {
	runBelowMinimum(t, 3, noRepairs, func(t *testing.T, c *scenario, b belowMinimum) {
		route := &kit.Route{RegionId: b.region, ReplicaId: b.leader.replicaID(b.region), LeaderEpoch: c.region(b.region).GetLeaderEpoch()}
		read := func() error { return b.leader.process.manager.Read(c.ctx, route, func() error { return nil }) }
		if err := read(); !errors.Is(err, metasrv.ErrTooFewInSync) {
			t.Errorf("a read of the write that only the leader has: %v", err)
		}
		c.awaitProblem("is not in sync but eligible", "reads may fail too")
		c.awaitStatus("1 region is below the minimum of in-sync replicas", "reads may be too", "Start node")

		c.alter("t", schema.SetMinInSync(1))
		c.awaitWrites(b.region)
		if err := read(); err != nil {
			t.Errorf("a read with a minimum of 1: %v", err)
		}
		if nodes := c.eligibleNodes(b.region); len(nodes) > 0 {
			t.Errorf("nodes %v lack acknowledged writes, and are eligible", nodes)
		}
	})
}

func TestEligibilityEndsWhenAnotherReplicaJoins(t *testing.T) {
	runBelowMinimum(t, 3, noRepairs, func(t *testing.T, c *scenario, b belowMinimum) {
		b.stale.start()
		c.awaitWrites(b.region)
		if nodes := c.eligibleNodes(b.region); len(nodes) > 0 {
			t.Errorf("nodes %v lack acknowledged writes, and are eligible", nodes)
		}
	})
}

func TestEligibleReplicaOutlastsARestartOfItsLeader(t *testing.T) {
	runBelowMinimum(t, 3, noRepairs, func(t *testing.T, c *scenario, b belowMinimum) {
		b.leader.kill()
		b.leader.start()
		c.awaitLeases(b.region)
		time.Sleep(2 * lease)
		c.bringDown(b.leader)
		b.eligible.start()
		c.eventually("the eligible replica leads", func() bool { return b.eligible.hasLease(b.region) })
		c.awaitEligible(b.region, b.leader)

		c.bringDown(b.eligible)
		b.leader.start()
		b.stale.start()
		c.awaitWrites(b.region)
	})
}

func TestEligibleReplicaOnAnOldDiskIsNotElected(t *testing.T) {
	runShrinking(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		c.configure(setEligibleReplicas(true))
		region := c.table("t", 1, 2, twoInSync)[0]
		leader, followers, _ := c.roles(region)
		image := followers[0].backup()
		time.Sleep(imageAge)
		followers[0].kill()
		c.awaitEligible(region, followers[0])
		c.bringDown(leader)
		followers[0].mount(image)
		c.awaitProblem("its disk was set back")
		if c.leaderOf(region) != leader {
			t.Fatal("the old disk leads")
		}
		leader.start()
		c.awaitWrites(region)
	})
}

func TestRegionWithAnEligibleReplicaIsRepaired(t *testing.T) {
	for name, lose := range map[string]func(belowMinimum){
		"dead node":     func(belowMinimum) {},
		"empty disk":    func(b belowMinimum) { b.eligible.mount(newDisk("new")) },
		"deleted files": func(b belowMinimum) { b.eligible.start(); b.eligible.lose(b.region) },
	} {
		t.Run(name, func(t *testing.T) {
			runBelowMinimum(t, 5, repairing, func(_ *testing.T, c *scenario, b belowMinimum) {
				lose(b)
				c.awaitReplicated([]uint64{b.region}, 3, b.stale.id)
				c.awaitWrites(b.region)
			})
		})
	}
}

func TestRestoreOfARegionWithAnEligibleReplica(t *testing.T) {
	runBelowMinimum(t, 3, noRepairs, func(_ *testing.T, c *scenario, b belowMinimum) {
		c.restore(c.backUp(), time.Second)
		b.eligible.start()
		b.stale.start()
		c.awaitWrites(b.region)
		c.confirm(false)
		c.awaitReplicated([]uint64{b.region}, 3, 0)
	})
}

func TestNoReplicaIsEligibleWithoutTheSettingOrTheAbility(t *testing.T) {
	for name, prepare := range map[string]func(*scenario, *datanode){
		"setting": func(*scenario, *datanode) {},
		"ability": func(c *scenario, n *datanode) {
			c.configure(setEligibleReplicas(true))
			c.restartAs(n, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
				region := c.table("t", 1, 3, twoInSync)[0]
				leader, followers, _ := c.roles(region)
				prepare(c, followers[0])
				c.bringDown(followers...)
				c.awaitReadOnly(region, leader)
				if slices.ContainsFunc(c.recordOfTable(region).Route.GetRegions()[0].GetReplicas(), (*storagepb.ReplicaRecord).GetEligible) {
					t.Errorf("the region is %v", c.region(region))
				}
			})
		})
	}
}

func TestEligibleReplicaWithFailingFilesIsRebuiltInPlace(t *testing.T) {
	runShrinking(t, 2, repairing, func(_ *testing.T, c *scenario) {
		c.configure(setEligibleReplicas(true))
		region := c.table("t", 1, 2, twoInSync)[0]
		_, followers, _ := c.roles(region)
		broken := followers[0].replicaID(region)
		followers[0].suffer(filesFail, region)
		c.awaitEligible(region, followers[0])
		c.within(5*time.Minute, "the replica is replaced", func() bool { return followers[0].replicaID(region) != broken })
	})
}

func TestTruncationGoesOnWithoutAStuckEligibleReplica(t *testing.T) {
	runShrinking(t, 2, noRepairs, func(_ *testing.T, c *scenario) {
		c.configure(setEligibleReplicas(true))
		region := c.table("t", 1, 2, twoInSync)[0]
		_, followers, _ := c.roles(region)
		followers[0].change(func() { followers[0].stalled = true })
		c.awaitEligible(region, followers[0])
		c.run(truncate("t"))
	})
}
