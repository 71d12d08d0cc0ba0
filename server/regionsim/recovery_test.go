package regionsim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// giveUpWrites forgets the acknowledged writes that a disk lacks. All others are still checked.
func (c *cluster) giveUpWrites(id uint64, survivor *disk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, kept := c.regionModel(id), cmp.Or(survivor.replicas[id], &replica{})
	g.acknowledged = slices.DeleteFunc(g.acknowledged, func(w logPosition) bool { return kept.lacks([]logPosition{w}) > 0 })
	c.deletionsOf(g.table).requestedUntil = time.Now()
}

// recoverLostRegion kills the nodes of a new region one after the other. The first may return, an
// operator recovers the region, and then all return.
func (f *fault) recoverLostRegion() {
	name := fmt.Sprint("lost", f.random.Uint32())
	regions, err := f.createTable(clienttest.HashTable(name, 1, 1+f.random.Uint32N(2)))
	if err != nil {
		return
	}
	g, killed := regions[0], []*datanode(nil)
	defer f.purgeLater(name, g.table)
	for _, r := range g.record().GetReplicas() {
		f.pause(f.upTo(10 * time.Second))
		n := f.randomNode(func(n *datanode) bool { return n.id == r.NodeId && running(n) })
		if n == nil {
			return
		}
		f.note("node %d is killed, for a recovery", n.id)
		n.kill()
		defer n.start()
		killed = append(killed, n)
	}
	if len(killed) > 1 && f.random.IntN(3) > 0 {
		killed[0].start()
	}
	f.pause(defaults.downAfter + lease)
	f.ask(fmt.Sprintf("recover region %d", g.id), func(ctx context.Context, c metasrvpb.ClusterClient) error {
		request := &metasrvpb.RecoverRegionsRequest{RegionIds: []uint64{g.id}, RecreateEmpty: true}
		preview, err := c.RecoverRegions(ctx, request)
		if err != nil || preview.Regions[0].NodeId == 0 {
			return cmp.Or(err, errors.New(preview.String()))
		}
		f.giveUpWrites(g.id, f.randomNode(func(n *datanode) bool { return n.id == preview.Regions[0].NodeId }).backup())
		request.AcceptDataLoss = true
		result, err := c.RecoverRegions(ctx, request)
		f.note("the recovery: %v", result.GetRegions())
		return err
	})
	f.pause(f.upTo(10 * time.Second))
}

func TestRegionWithoutSurvivorIsRecreated(t *testing.T) {
	for name, test := range map[string]struct {
		nodes int
		lose  func(*datanode, uint64)
	}{
		"dead nodes":    {4, func(n *datanode, _ uint64) { n.kill() }},
		"empty disks":   {2, func(n *datanode, _ uint64) { n.mount(newDisk(fmt.Sprint("new", n.id))) }},
		"deleted files": {2, func(n *datanode, region uint64) { n.lose(region) }},
	} {
		t.Run(name, func(t *testing.T) {
			runShrinking(t, test.nodes, repairing, func(t *testing.T, c *scenario) {
				region := c.table("t", 1, 2, twoInSync)[0]
				backup := c.backUp()
				leader, followers, _ := c.roles(region)
				recreate := func(acceptLoss bool) *metasrvpb.RegionRecovery {
					request := &metasrvpb.RecoverRegionsRequest{RegionIds: []uint64{region}, RecreateEmpty: true, AcceptDataLoss: acceptLoss}
					return must(c.api().RecoverRegions(c.ctx, request))(c).Regions[0]
				}
				if r := recreate(true); !r.NotNeeded {
					t.Fatalf("a healthy region: %v", r)
				}
				test.lose(leader, region)
				test.lose(followers[0], region)
				c.eventually("the recovery is refused", func() bool { return contains(c.recoverRegion(region, true).Refusal, "add --recreate-empty") })
				c.eventually("the preview has an empty replica", func() bool { return recreate(false).Empty })
				c.giveUpWrites(region, &disk{})
				if r := recreate(true); !r.Recovered || r.LostWrites == 0 && name == "dead nodes" {
					t.Fatal(r)
				}
				c.changeLeader()
				c.awaitWrites(region)
				// The old replicas must not win, even against a state that knows only them.
				c.restore(backup, time.Second)
				leader.start()
				followers[0].start()
				time.Sleep(5 * lease)
				c.confirm(false)
				c.awaitWrites(region)
				c.eventually("no old replica is left", func() bool {
					_, _, free := c.roles(region)
					return !slices.ContainsFunc(free, func(n *datanode) bool { return n.has(region) })
				})
			})
		})
	}
}

func (c *scenario) recoverRegion(region uint64, acceptLoss bool) *metasrvpb.RegionRecovery {
	c.t.Helper()
	return must(c.api().RecoverRegions(c.ctx, &metasrvpb.RecoverRegionsRequest{RegionIds: []uint64{region}, AcceptDataLoss: acceptLoss}))(c).Regions[0]
}

// Two nodes return on images of different ages, and the third stays down for long.
func TestRecoveryElectsTheNewestImage(t *testing.T) {
	for newest := range uint64(3) {
		runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
			region := c.table("t", 1, 3)[0]
			survivor, older, dead := c.node(1+newest), c.node(1+(newest+1)%3), c.node(1+(newest+2)%3)
			oldImage := older.backup()
			time.Sleep(interval)
			image := survivor.backup()
			time.Sleep(imageAge)
			c.cutPower()
			older.mount(oldImage)
			survivor.mount(image.clone())
			time.Sleep(lease)
			if r := c.recoverRegion(region, true); !contains(r.Refusal, fmt.Sprintf("node %d may still serve it", dead.id)) {
				t.Fatalf("before the third node is down: %v", r)
			}
			c.wantNoWrites(region)
			r, kept := c.recoverRegion(region, false), uint64(len(image.replicas[region].log))
			if r.Recovered || r.NodeId != survivor.id || r.KeptWrites != kept || r.LostWrites == 0 || !slices.Equal(r.MissingNodeIds, []uint64{dead.id}) {
				t.Fatalf("the preview is %v, want node %d with %d writes", r, survivor.id, kept)
			}
			c.wantNoWrites(region)
			c.giveUpWrites(region, image)
			if r := c.recoverRegion(region, true); !r.Recovered {
				t.Fatal(r)
			}
			c.changeLeader()
			c.awaitWrites(region)
			dead.start()
			c.awaitReplicated([]uint64{region}, 3, 0)
			if r := c.recoverRegion(region, true); !r.NotNeeded {
				t.Errorf("a healthy region: %v", r)
			}
		})
	}
}

// The image is older than the low watermark, and the lease is longer than an attempt of the call.
func TestRecoveryOfTheOnlyReplica(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		n, followers, _ := c.roles(region)
		image := n.backup()
		time.Sleep(imageAge)
		c.run(remove(region, followers[0].id))
		time.Sleep(imageAge)
		c.configure(&metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_LeaseMs{LeaseMs: 40_000}})
		time.Sleep(imageAge)
		n.mount(image.clone())
		c.awaitStatus(fmt.Sprintf("metactl region recover --node %d", n.id))
		c.giveUpWrites(region, image)
		c.within(time.Minute, "the region is recovered", func() bool {
			ctx, cancel := context.WithTimeout(c.ctx, 5*time.Second)
			defer cancel()
			resp, err := c.api().RecoverRegions(ctx, &metasrvpb.RecoverRegionsRequest{RegionIds: []uint64{region}, AcceptDataLoss: true})
			return err == nil && resp.Regions[0].Recovered
		})
		c.awaitWrites(region)
		if problems := c.regionProblems(); contains(problems, "set back") {
			t.Error(problems)
		}
	})
}

// The last in-sync replica is only cut off. Its lease must end before the survivor leads.
func TestRecoveryWaitsForTheLastInSyncReplica(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		c.configure(&metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_LeaseMs{LeaseMs: 40_000}})
		c.fallBehind(region, followers[0])
		time.Sleep(imageAge)
		leader.sleep()
		c.acceptLoss(region)
		c.within(time.Minute, "the region is recovered", func() bool { return c.recoverRegion(region, true).Recovered })
		if time.Now().Before(leader.leaseEnd()) {
			t.Error("the old leader still has a lease")
		}
		c.eventually("the survivor leads", func() bool { return followers[0].hasLease(region) })
		leader.wake()
		c.awaitReplicated([]uint64{region}, 2, 0)
		if c.leaderOf(region) != followers[0] {
			t.Error("the old leader leads again")
		}
	})
}

func TestRecoverySparesACompleteReplicaOnAFailingDisk(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, _ := c.roles(region)
		c.fallBehind(region, followers[0])
		leader.change(func() { leader.readOnly = true })
		time.Sleep(time.Minute)
		if r := c.recoverRegion(region, true); !contains(r.Refusal, "its disk takes no writes") {
			t.Error(r)
		}
	})
}

func TestRecoveryRefusals(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		for want, ids := range map[refusal][]uint64{invalid("region_ids"): nil, notFound("REGION_NOT_FOUND"): {region, region + 1}} {
			if _, err := c.api().RecoverRegions(c.ctx, &metasrvpb.RecoverRegionsRequest{RegionIds: ids}); refusalOf(err) != want {
				t.Errorf("regions %v: %v, want %v", ids, err, want)
			}
		}
		target, images := c.moveWithImages(region, c.node(1))
		target.change(func() { target.stalled = true })
		c.rollBack(tableOf(region), images, 0)
		c.awaitProblem("its disk was set back")
		if r := c.recoverRegion(region, true); !contains(r.Refusal, "no running datanode has a usable replica") {
			t.Errorf("half of a copy: %v", r)
		}
	})
}

func TestTableWithUncleanFailoverIsRecoveredWithoutAnOperator(t *testing.T) {
	runScenario(t, 1, noRepairs, func(_ *testing.T, c *scenario) {
		region, n := c.table("t", 1, 1, unclean)[0], c.node(1)
		image := n.backup()
		time.Sleep(imageAge)
		c.cutPower()
		c.giveUpWrites(region, image)
		n.mount(image)
		c.awaitWrites(region)
	})
}

// The newest survivor is not in sync, and opens its replica late.
func TestRecoveryWaitsForAStartingNode(t *testing.T) {
	runShrinking(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 3, twoInSync)[0]
		leader, followers, _ := c.roles(region)
		c.bringDown(followers[0])
		c.bringDown(followers[1])
		c.bringDown(leader)
		followers[0].start()
		open := followers[1].restartClosed()
		time.Sleep(lease)
		if r := c.recoverRegion(region, true); !contains(r.Refusal, fmt.Sprintf("node %d may still serve it", followers[1].id)) {
			t.Fatal(r)
		}
		open()
		c.eventually("the region is recovered", func() bool { return c.recoverRegion(region, true).Recovered })
		c.awaitWrites(region) // with every acknowledged write
	})
}
