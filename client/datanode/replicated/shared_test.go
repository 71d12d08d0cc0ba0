package replicated

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// storeLatency is the time of each call of the store.
	storeLatency      = 10 * time.Millisecond
	testBatchInterval = 50 * time.Millisecond
)

// sharedCluster is a cluster whose datanodes run RunShared on one store.
type sharedCluster struct {
	*cluster
	store storetest.Memory
	// gates has the gate of each node.
	gates [4]storetest.Gate
	// logObjects counts the creations in logs. loseResponses makes them hang once they are done.
	logObjects    atomic.Int64
	loseResponses atomic.Bool
	// storeDown makes all calls fail. checkpointReads counts the reads of manifests.
	storeDown       atomic.Bool
	checkpointReads atomic.Int64
	// batchInterval applies to the next start of each node.
	batchInterval time.Duration
}

func isAppend(c storetest.Call) bool {
	return c.Op == storetest.Create && strings.Contains(c.Key, "/log/")
}

func isCheckpointRead(c storetest.Call) bool {
	return c.Op == storetest.Get && strings.Contains(c.Key, "/checkpoint/")
}

func (c *sharedCluster) runNode(ctx context.Context, cfg Config) error {
	gate := &c.gates[cfg.ID-1]
	store := storetest.Intercept(&c.store, func(ctx context.Context, call storetest.Call) error {
		time.Sleep(storeLatency)
		if c.storeDown.Load() {
			return errors.New("the store is down")
		}
		if isCheckpointRead(call) {
			c.checkpointReads.Add(1)
		}
		err := gate.Intercept(ctx, call)
		if isAppend(call) {
			if c.logObjects.Add(1); c.loseResponses.Load() {
				<-ctx.Done()
				return ctx.Err()
			}
		}
		return err
	})
	cfg.Dir = ""
	cfg.SnapshotBytes = 1 << 20
	cfg.BatchInterval = c.batchInterval
	return RunShared(ctx, cfg, store, func(datanode.ReplicaInfo) faultyCounters {
		return faultyCounters{counters{}, &c.node(cfg.ID).faults}
	})
}

// simulateShared runs a test with the shared table "t".
func simulateShared(t *testing.T, regions uint32, test func(t *testing.T, c *sharedCluster)) {
	t.Helper()
	simulateWithInterval(t, 0, regions, test)
}

// simulateBothLogs runs a test without and with batching.
func simulateBothLogs(t *testing.T, regions uint32, test func(t *testing.T, c *sharedCluster)) {
	t.Helper()
	t.Run("own logs", func(t *testing.T) { simulateShared(t, regions, test) })
	t.Run("batched", func(t *testing.T) { simulateWithInterval(t, testBatchInterval, regions, test) })
}

func simulateWithInterval(t *testing.T, batchInterval time.Duration, regions uint32, test func(t *testing.T, c *sharedCluster)) {
	t.Helper()
	c := &sharedCluster{batchInterval: batchInterval}
	simulateNewCluster(t, func(base *cluster) func(context.Context, Config) error {
		c.cluster = base
		return c.runNode
	}, func(t *testing.T, _ *cluster) {
		c.must(c.CreateSharedTable(t.Context(), frontend.KeyValueTable("t", regions, 1)))
		test(t, c)
	})
}

// owner returns the owner of the first region, and its gate.
func (c *sharedCluster) owner() (*node, *storetest.Gate) {
	route, err := c.frontend.Routes().Fresh(c.t.Context(), frontend.TableName("t"))
	c.must(err)
	i := route.Regions[0].Leader.NodeID - 1
	return c.nodes[i], &c.gates[i]
}

func (c *sharedCluster) wantCount(want string) {
	c.t.Helper()
	if got, err := c.Read(c.t.Context(), "t", "k", nil); string(got) != want {
		c.t.Errorf("read %q (%v), want %s", got, err, want)
	}
}

// startWrite writes the key "k" in the background. Its result must be want.
func (c *sharedCluster) startWrite(want string) (wait func()) {
	var writing sync.WaitGroup
	writing.Go(func() {
		if got, err := c.Write(c.t.Context(), "t", "k", nil); string(got) != want {
			c.t.Errorf("wrote %q (%v), want %s", got, err, want)
		}
	})
	time.Sleep(10 * storeLatency)
	return writing.Wait
}

func TestSharedRegionsSurviveAllDatanodes(t *testing.T) {
	simulateBothLogs(t, 4, func(t *testing.T, c *sharedCluster) {
		slowest := c.underLoad(50*time.Millisecond, func() {
			for _, n := range c.nodes {
				n.stop()
				c.start(n)
				time.Sleep(2 * time.Second)
			}
		})
		if slowest >= time.Second {
			t.Errorf("a write took %s during a rolling restart", slowest)
		}
		c.underLoad(50*time.Millisecond, func() {
			for _, n := range c.nodes {
				c.kill(n)
			}
			for _, n := range c.nodes {
				c.start(n)
			}
		})
	})
}

func TestSharedWriteIsAppliedOnceAcrossAFailover(t *testing.T) {
	simulateBothLogs(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(40, nil) // beyond a checkpoint
		owner, _ := c.owner()
		c.loseResponses.Store(true)
		wait := c.startWrite("41")
		c.loseResponses.Store(false)
		c.kill(owner)
		wait()
		c.wantCount("41")
		if _, err := c.Write(t.Context(), "t", "k", []byte("refuse")); !errors.Is(err, ErrRefused) {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}

func TestSharedReadSeesOnlyDurableWrites(t *testing.T) {
	simulateBothLogs(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(1, nil)
		owner, gate := c.owner()
		gate.Hold(isAppend)
		wait := c.startWrite("2")
		c.wantCount("1")
		c.kill(owner)
		wait()
		c.count(40, nil)
		gate.Release() // after a failover and a collection
		successor, _ := c.owner()
		c.kill(successor)
		c.wantCount("42")
	})
}

func TestSharedWritesShareAnObject(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(1, nil)
		time.Sleep(recordDelay)
		// The large values need several groups. They come last, because the next writes would take
		// one more object.
		maxObjectsFor := map[int]int64{1: 2, batchBytes / 10: 7}
		for _, valueBytes := range []int{1, batchBytes / 10} {
			maxObjects := maxObjectsFor[valueBytes]
			before := c.logObjects.Load()
			var clients sync.WaitGroup
			for i := range 50 {
				clients.Go(func() {
					if _, err := c.Write(t.Context(), "t", fmt.Sprint(i), make([]byte, valueBytes)); err != nil {
						t.Error(err)
					}
				})
			}
			if clients.Wait(); c.logObjects.Load()-before > maxObjects {
				t.Errorf("50 writes of %d bytes took %d objects", valueBytes, c.logObjects.Load()-before)
			}
		}
	})
}

func TestSharedWritesGoOnDuringAnUpload(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
		_, gate := c.owner()
		gate.Hold(func(c storetest.Call) bool {
			return c.Op == storetest.Create && strings.Contains(c.Key, "/checkpoint/")
		})
		c.count(60, nil)
		held, before := gate.Held(), len(c.store.Keys(""))
		gate.Release()
		time.Sleep(time.Second)
		if after := len(c.store.Keys("")); held == 0 || after > before-60 {
			t.Errorf("%d uploads were held, and %d of %d objects are left", held, after, before)
		}
		owner, _ := c.owner()
		c.kill(owner)
		c.wantCount("60")
	})
}

func TestSharedRegionReopensAfterAFailedApply(t *testing.T) {
	simulateBothLogs(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(1, nil)
		owner, _ := c.owner()
		owner.faults.failOnce("Apply", ErrEngineFailed)
		c.startWrite("2")()
		owner, _ = c.owner()
		owner.faults.set("Query", func() error { panic("a bug") })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Read(ctx, "t", "k", nil); err == nil || !strings.Contains(err.Error(), "Query panics") {
			t.Errorf("got %v, want the panic", err)
		}
		owner.faults.failOnce("Query", ErrEngineFailed)
		c.wantCount("2")
	})
}

func TestIdleSharedRegionForgetsWriteIDs(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(1000, nil)
		time.Sleep(recordDelay)
		before := c.logObjects.Load()
		time.Sleep(3 * idleExpiry)
		synctest.Wait()
		if got := c.logObjects.Load() - before; got != 1 {
			t.Errorf("an idle region has appended %d objects, want one that lets the ids expire", got)
		}
		owner, _ := c.owner()
		c.kill(owner)
		c.startWrite("1001")()
	})
}

func TestSharedTableIsScannedAndPurged(t *testing.T) {
	simulateShared(t, 4, func(t *testing.T, c *sharedCluster) {
		for _, key := range []string{"d", "a", "c", "b"} {
			_, err := c.Write(t.Context(), "t", key, nil)
			c.must(err)
		}
		keys := ""
		for row, err := range c.Scan(t.Context(), "t", "b", "") {
			c.must(err)
			keys += row.Key
		}
		if got, err := c.ReadFromFollower(t.Context(), "t", "a", nil); keys != "bcd" || string(got) != "1" {
			t.Errorf("scanned %q, and read %q (%v)", keys, got, err)
		}
		_, err := c.Metasrv().Router().Delete(t.Context(), &metasrvpb.DeleteRequest{TableName: frontend.KeyValueTable("t", 4, 1).GetTableName(), Purge: true})
		c.must(err)
		time.Sleep(time.Minute)
		if left := c.store.Keys(fmt.Sprint(c.Metasrv().ClusterID(), "/")); len(left) != 1 || !strings.HasSuffix(left[0], "/tombstone") {
			t.Errorf("a purge has left %v", left)
		}
	})
}
