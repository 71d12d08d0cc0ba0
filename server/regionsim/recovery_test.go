package regionsim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// giveUpWrites forgets the acknowledged writes that a disk lacks. All others are still checked.
func (c *scenario) giveUpWrites(region uint64, survivor *disk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.regionModel(region)
	g.acknowledged = slices.DeleteFunc(g.acknowledged, func(w logPosition) bool { return w.length > len(survivor.replicas[region].log) })
	c.deletionsOf(g.table).requestedUntil = time.Now()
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
