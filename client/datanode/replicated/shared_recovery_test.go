package replicated

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (c *sharedCluster) recoverRegion(request *metasrvpb.RecoverRegionsRequest) *metasrvpb.RegionRecovery {
	c.t.Helper()
	request.RegionIds = []uint64{uint64(c.firstRegion("t"))}
	resp, err := c.Metasrv().Cluster().RecoverRegions(c.t.Context(), request)
	c.must(err)
	return resp.GetRegions()[0]
}

// loseWithOwner deletes objects, and kills the only process that has their content.
func (c *sharedCluster) loseWithOwner(keys []string) {
	c.must(c.store.Delete(c.t.Context(), keys))
	owner, _ := c.owner()
	c.kill(owner)
	time.Sleep(15 * time.Second)
}

func TestRecoveryKeepsTheWritesBeforeAGap(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(6, nil)
		time.Sleep(recordDelay)
		keys := c.keysIn("log")
		c.loseWithOwner(keys[len(keys)-4:][:1]) // three writes and their outcomes are at the end
		if preview := c.recoverRegion(&metasrvpb.RecoverRegionsRequest{}); preview.GetRecovered() || preview.GetKeptWrites() != 3 {
			t.Errorf("the preview is %v", preview)
		}
		if result := c.recoverRegion(&metasrvpb.RecoverRegionsRequest{AcceptDataLoss: true}); !result.GetRecovered() {
			t.Errorf("the result is %v", result)
		}
		c.startWrite("4")()
	})
}

func TestRecoveryWithoutACheckpointNeedsConsentToAnEmptyRegion(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(3, nil)
		c.loseWithOwner(c.keysIn("checkpoint"))
		if result := c.recoverRegion(&metasrvpb.RecoverRegionsRequest{AcceptDataLoss: true}); result.GetRecovered() {
			t.Errorf("the result is %v", result)
		}
		if result := c.recoverRegion(&metasrvpb.RecoverRegionsRequest{AcceptDataLoss: true, RecreateEmpty: true}); !result.GetRecovered() {
			t.Errorf("the result is %v", result)
		}
		c.startWrite("1")()
	})
}

// writeAndLoseTheEnd makes six writes, and deletes the objects of the last three. putBack stores
// them again.
func (c *sharedCluster) writeAndLoseTheEnd() (putBack func()) {
	c.count(3, nil)
	before := c.store.Keys("")
	c.count(3, nil)
	time.Sleep(2 * recordDelay) // metasrv stores the report
	lost := slices.DeleteFunc(c.store.Keys(""), func(key string) bool {
		return !strings.Contains(key, "/log/") || slices.Contains(before, key)
	})
	copies := map[string][]byte{}
	for _, key := range lost {
		data, err := c.store.Get(c.t.Context(), key)
		c.must(err)
		copies[key] = data
	}
	c.must(c.store.Delete(c.t.Context(), lost))
	return func() {
		c.must(c.store.Delete(c.t.Context(), lost)) // a seal may have the name of a segment
		for key, data := range copies {
			c.must(c.store.Create(c.t.Context(), key, data))
		}
	}
}

func (c *sharedCluster) wantClosed() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 15*time.Second)
	defer cancel()
	if got, err := c.Read(ctx, "t", "k", nil); err == nil {
		c.t.Fatalf("the region has opened with the count %s", got)
	}
}

func (c *sharedCluster) dropAndUndrop(meanwhile func()) {
	name := frontend.KeyValueTable("t", 1, 1).GetTableName()
	retention := uint64(time.Hour.Milliseconds())
	_, err := c.Metasrv().Cluster().Configure(c.t.Context(), &metasrvpb.ConfigureRequest{
		Change: &metasrvpb.ConfigureRequest_DropRetentionMs{DropRetentionMs: retention},
	})
	c.must(err)
	_, err = c.Metasrv().Router().Delete(c.t.Context(), &metasrvpb.DeleteRequest{TableName: name})
	c.must(err)
	time.Sleep(10 * time.Second)
	meanwhile()
	time.Sleep(10 * time.Second)
	_, err = c.Metasrv().Router().Undrop(c.t.Context(), &metasrvpb.UndropRequest{TableName: name})
	c.must(err)
}

func TestRegionWithoutItsNewestObjectsOpensWhenTheyAreBack(t *testing.T) {
	suite.Simulation(t)
	for name, fail := range map[string]func(c *sharedCluster, owner *node){
		"the owner dies":                     func(c *sharedCluster, owner *node) { c.kill(owner) },
		"the table is dropped and undropped": func(c *sharedCluster, _ *node) { c.dropAndUndrop(func() {}) },
		"the owner of the dropped table dies": func(c *sharedCluster, owner *node) {
			c.dropAndUndrop(func() { c.kill(owner) })
		},
		"all processes restart": func(c *sharedCluster, _ *node) {
			for _, n := range c.nodes {
				c.kill(n)
			}
			c.must(c.member.Close())
			c.member = membertest.Start(c.t, c.firstConfig)
			for _, n := range c.nodes {
				c.start(n)
			}
		},
		"metasrv is restored": func(c *sharedCluster, owner *node) {
			backup := c.backUp()
			c.kill(owner)
			c.restore(backup)
		},
		"metasrv is restored after the failover": func(c *sharedCluster, owner *node) {
			c.kill(owner)
			time.Sleep(10 * time.Second)
			c.restore(c.backUp())
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateBothLogs(t, 1, func(t *testing.T, c *sharedCluster) {
				owner, _ := c.owner()
				putBack := c.writeAndLoseTheEnd()
				fail(c, owner)
				c.wantClosed()
				putBack()
				time.Sleep(time.Minute)
				c.wantCount("6")
			})
		})
	}
}

func TestRecoveryGivesUpTheNewestObjectsForGood(t *testing.T) {
	simulateBothLogs(t, 1, func(t *testing.T, c *sharedCluster) {
		owner, _ := c.owner()
		putBack := c.writeAndLoseTheEnd()
		c.kill(owner)
		c.wantClosed()
		result := c.recoverRegion(&metasrvpb.RecoverRegionsRequest{AcceptDataLoss: true})
		if !result.GetRecovered() || result.GetKeptWrites() != 3 || result.GetLostWrites() != 3 {
			t.Errorf("the result is %v", result)
		}
		c.startWrite("4")()
		putBack()
		owner, _ = c.owner()
		c.kill(owner)
		c.wantCount("4")
	})
}
