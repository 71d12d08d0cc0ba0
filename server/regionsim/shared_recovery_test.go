package regionsim

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// damagedSharedRegion returns a region whose openings fail until a task has given up its damage.
// Its next opening is about 30 s away.
func (c *scenario) damagedSharedRegion(damage *metasrvpb.StoreDamage) *sharedRegion {
	c.t.Helper()
	n := c.joinScripted(1, func(n *sharedNode, task *metasrvpb.StoreTask) *metasrvpb.StoreTaskResult {
		found := proto.CloneOf(damage)
		if r := task.GetRecoverRegion(); found != nil && r.GetAcceptDataLoss() && (!found.Empty || r.GetRecreateEmpty()) {
			found.Recovered = true
			n.openErr = nil
		}
		return &metasrvpb.StoreTaskResult{Damage: found}
	})[0]
	g := c.sharedTable("t", 1)[0]
	c.locked(func() { n.openErr = errors.New("the log has a gap") })
	_, before := g.owner()
	n.terminate()
	n.start()
	c.eventually("the openings are delayed", func() bool {
		_, route := g.owner()
		return route.LeaderEpoch >= before.LeaderEpoch+4
	})
	return g
}

func (c *scenario) recoverShared(g *sharedRegion, request *metasrvpb.RecoverRegionsRequest) *metasrvpb.RegionRecovery {
	c.t.Helper()
	request.RegionIds = []uint64{uint64(g.id)}
	return must(c.api().RecoverRegions(c.ctx, request))(c).Regions[0]
}

func TestSharedRegionOpensAtOnceAfterItsRecovery(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		g := c.damagedSharedRegion(&metasrvpb.StoreDamage{Cause: "object 8 is missing", KeptWrites: 7})
		want := &metasrvpb.RegionRecovery{RegionId: uint64(g.id), KeptWrites: 7, LossUnknown: new(true)}
		if got := c.recoverShared(g, &metasrvpb.RecoverRegionsRequest{}); !proto.Equal(got, want) {
			t.Errorf("the preview is %v", got)
		}
		c.awaitStatus("put it back", "metactl region recover "+g.id.String())
		c.awaitProblem("the log has a gap", "put them back", "metactl region recover "+g.id.String())
		want.Recovered = true
		if got := c.recoverShared(g, &metasrvpb.RecoverRegionsRequest{AcceptDataLoss: true}); !proto.Equal(got, want) {
			t.Errorf("the recovery is %v", got)
		}
		if took := c.awaitSharedWrites(); took > 2*time.Second {
			t.Errorf("the region was written after %s", took)
		}
		c.wantEvents(ofKind("regions_recovered"), "accepted the loss of rows")
		if got := c.recoverShared(g, &metasrvpb.RecoverRegionsRequest{AcceptDataLoss: true}); !got.NotNeeded {
			t.Errorf("the recovery of a served region is %v", got)
		}
	})
}

func TestSharedRegionWithoutCheckpointNeedsRecreateEmpty(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		g := c.damagedSharedRegion(&metasrvpb.StoreDamage{Cause: "no checkpoint", Empty: true})
		if got := c.recoverShared(g, &metasrvpb.RecoverRegionsRequest{AcceptDataLoss: true}); !contains(got.Refusal, "no checkpoint", "--recreate-empty") {
			t.Errorf("without recreate_empty: %v", got)
		}
		if got := c.recoverShared(g, &metasrvpb.RecoverRegionsRequest{AcceptDataLoss: true, RecreateEmpty: true}); !got.Recovered || !got.Empty {
			t.Errorf("with recreate_empty: %v", got)
		}
		c.awaitSharedWrites()
	})
}

func TestNextOwnerGetsTheLastReportedWrites(t *testing.T) {
	for name, replace := range map[string]func(c *scenario, g *sharedRegion){
		"failover": func(_ *scenario, g *sharedRegion) { g.node().kill() },
		"move":     func(c *scenario, g *sharedRegion) { c.run(transfer(uint64(g.id), 0)) },
		"move from a dead owner": func(c *scenario, g *sharedRegion) {
			c.configure(beginMaintenance("no failover"))
			g.node().kill()
			c.run(transfer(uint64(g.id), 0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, neverDown, func(t *testing.T, c *scenario) {
				c.joinShared(2)
				g := c.sharedTable("t", 1)[0]
				c.awaitSharedWrites()
				var written, watermark int
				c.locked(func() { written = len(g.acknowledged) })
				time.Sleep(2 * interval)
				replace(c, g)
				c.awaitSharedWrites()
				c.locked(func() { watermark = int(g.watermark) })
				if written == 0 || watermark < written {
					t.Errorf("the watermark is %d after %d writes", watermark, written)
				}
			})
		})
	}
}

func TestIntactSharedRegionIsNotRecovered(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		g := c.damagedSharedRegion(nil)
		if got := c.recoverShared(g, &metasrvpb.RecoverRegionsRequest{AcceptDataLoss: true}); !contains(got.Refusal, "intact") {
			t.Errorf("the recovery is %v", got)
		}
		n := g.node()
		c.locked(func() { n.openErr = nil })
		c.awaitSharedWrites()
	})
}

// The owner may still have all rows.
func TestSharedRegionOfASilentOwnerIsNotRecovered(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		regions, owner, _ := c.ownerAndTarget(1, &preloadScript{})
		c.configure(beginMaintenance("no failover"))
		owner.cutOff(true)
		time.Sleep(2 * lease)
		if got := c.recoverShared(regions[0], &metasrvpb.RecoverRegionsRequest{AcceptDataLoss: true}); !contains(got.Refusal, "node 101 may still serve") {
			t.Errorf("the recovery is %v", got)
		}
		owner.cutOff(false)
	})
}
