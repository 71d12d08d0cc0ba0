package replicated

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"
)

func TestBatchedWritesWaitForOneSegment(t *testing.T) {
	simulateWithInterval(t, testBatchInterval, 12, func(t *testing.T, c *sharedCluster) {
		const clients, writes = 40, 10
		write := func(client int) time.Duration {
			began := time.Now()
			_, err := c.Write(t.Context(), "t", fmt.Sprint(client), nil)
			c.must(err)
			return time.Since(began)
		}
		for client := range clients {
			write(client) // links the regions
		}
		before, began := c.logObjects.Load(), time.Now()
		slowest := make([]time.Duration, clients)
		var running sync.WaitGroup
		for client := range clients {
			running.Go(func() {
				for range writes {
					time.Sleep(time.Duration(client) * 3 * time.Millisecond)
					slowest[client] = max(slowest[client], write(client))
				}
			})
		}
		running.Wait()
		if took := slices.Max(slowest); took > testBatchInterval+2*storeLatency {
			t.Errorf("a write took %s", took)
		}
		intervals := int64(time.Since(began)/testBatchInterval) + 1
		if objects := c.logObjects.Load() - before; objects > int64(len(c.nodes))*intervals {
			t.Errorf("%d objects in %d intervals", objects, intervals)
		}
	})
}

func TestOrderlyStopLeavesNoNodeLog(t *testing.T) {
	simulateWithInterval(t, testBatchInterval, 1, func(t *testing.T, c *sharedCluster) {
		c.count(5, nil)
		owner, _ := c.owner()
		owner.stop()
		c.wantCount("5")
		if left := c.store.Keys(fmt.Sprint(c.Metasrv().ClusterID(), "/nodes/")); len(left) > 0 {
			t.Errorf("%v are left", left)
		}
	})
}

func TestDatanodeWithoutBatchingOpensBatchedRegions(t *testing.T) {
	simulateWithInterval(t, testBatchInterval, 1, func(_ *testing.T, c *sharedCluster) {
		c.count(5, nil)
		c.batchInterval = 0
		for _, n := range c.nodes {
			c.kill(n)
		}
		c.start(c.nodes[0])
		c.wantCount("5")
	})
}

func TestBatchedWritesSurviveAFailoverOverDistance(t *testing.T) {
	simulateWithInterval(t, testBatchInterval, 4, func(t *testing.T, c *sharedCluster) {
		c.delayAllLinks(40 * time.Millisecond)
		owner, _ := c.owner()
		slowest := c.underLoad(100*time.Millisecond, func() {
			time.Sleep(2 * time.Second)
			c.kill(owner)
			time.Sleep(8 * time.Second)
		})
		if slowest >= 6*time.Second {
			t.Errorf("a write took %s, want less than a lease and 3 s", slowest)
		}
	})
}

func TestRebuiltMetasrvFindsBatchedWrites(t *testing.T) {
	simulateWithInterval(t, testBatchInterval, 1, func(t *testing.T, c *sharedCluster) {
		c.count(5, nil)
		status, err := c.Metasrv().Cluster().Status(t.Context(), &metasrvpb.StatusRequest{})
		c.must(err)
		for _, n := range c.nodes {
			c.kill(n)
		}
		c.must(c.member.Close())
		cfg := c.memberConfig()
		_, err = server.Rebuild(&cfg, status.GetHeader().GetClusterId())
		c.must(err)
		c.member = membertest.Start(t, cfg)
		for _, n := range c.nodes {
			c.start(n)
		}
		time.Sleep(time.Minute) // the longest lease of the lost cluster ends
		c.endQuarantine()
		c.startWrite("6")()
	})
}

func TestPurgeRemovesBatchedRows(t *testing.T) {
	simulateWithInterval(t, testBatchInterval, 3, func(t *testing.T, c *sharedCluster) {
		c.must(c.CreateSharedTable(t.Context(), frontend.KeyValueTable("purged", 3, 1)))
		c.underLoad(200*time.Millisecond, func() {
			for i := range 20 {
				_, err := c.Write(t.Context(), "purged", fmt.Sprint("secret", i), nil)
				c.must(err)
			}
			name := frontend.KeyValueTable("purged", 3, 1).GetTableName()
			_, err := c.Metasrv().Router().Delete(t.Context(), &metasrvpb.DeleteRequest{TableName: name, Purge: true})
			c.must(err)
			time.Sleep(15 * time.Second)
		})
		for _, key := range c.store.Keys("") {
			if data, _ := c.store.Get(t.Context(), key); bytes.Contains(data, []byte("secret")) {
				t.Errorf("%s has a purged row", key)
			}
		}
	})
}

func TestSharedRegionServesReadsThroughAnOutage(t *testing.T) {
	simulateBothLogs(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(2, nil)
		opened := c.checkpointReads.Load()
		c.storeDown.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Write(ctx, "t", "other", nil); err == nil {
			t.Error("a write has succeeded without the store")
		}
		for range 5 {
			time.Sleep(30 * time.Second)
			c.wantCount("2")
		}
		c.storeDown.Store(false)
		c.startWrite("3")()
		if c.checkpointReads.Load() != opened {
			t.Error("the region was opened again")
		}
	})
}

func TestBatchIntervalHasLimits(t *testing.T) {
	for _, interval := range []time.Duration{-1, maxBatchInterval + 1} {
		cfg := Config{Config: datanode.Config{ID: 1, Addr: "127.0.0.1:1"}, BatchInterval: interval}
		cfg.Metasrv.Endpoints = []string{"127.0.0.1:1"}
		err := RunShared(t.Context(), cfg, &storetest.Memory{}, func(datanode.ReplicaInfo) counters { return counters{} })
		if !errors.Is(err, metasrv.ErrInvalidArgument) || !strings.Contains(err.Error(), "batch-interval") {
			t.Errorf("%s: got %v", interval, err)
		}
	}
}

func TestStatusNamesNodeLogsThatHang(t *testing.T) {
	simulateWithInterval(t, testBatchInterval, 1, func(_ *testing.T, c *sharedCluster) {
		c.count(3, nil)
		_, gate := c.owner()
		gate.Hold(func(call storetest.Call) bool {
			return call.Op == storetest.Create && strings.Contains(call.Key, "/nodes/")
		})
		defer gate.Release()
		c.count(3, nil)
		c.awaitProblem("store_upkeep_fails", "writes can't be batched")
		c.wantCount("6")
	})
}
