package replicated

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// keysIn returns the keys in a folder of the only region.
func (c *sharedCluster) keysIn(folder string) []string {
	return slices.DeleteFunc(c.store.Keys(""), func(key string) bool {
		return !strings.Contains(key, "/0/"+folder+"/")
	})
}

func TestWritesGoOnWhileTheTargetLoads(t *testing.T) {
	simulateBothLogs(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(1, nil)
		owner, _ := c.owner()
		for i := range c.gates {
			c.gates[i].Hold(isCheckpointRead)
		}
		slowest := c.underLoad(100*time.Millisecond, func() {
			var draining sync.WaitGroup
			draining.Go(func() { c.drain(owner) })
			time.Sleep(1500 * time.Millisecond)
			for i := range c.gates {
				c.gates[i].Release()
			}
			draining.Wait()
		})
		if next, _ := c.owner(); next == owner || slowest >= 500*time.Millisecond {
			t.Errorf("node %d has the region of node %d, and a write took %s", next.id, owner.id, slowest)
		}
	})
}

func TestMoveLoadsARegionOnce(t *testing.T) {
	simulateBothLogs(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(3, nil)
		time.Sleep(recordDelay)
		owner, _ := c.owner()
		before := c.checkpointReads.Load()
		c.drain(owner)
		c.wantCount("3")
		if reads := c.checkpointReads.Load() - before; reads != 1 {
			t.Errorf("%d checkpoints were read", reads)
		}
	})
}

func TestOwnerRepairsARegionThatTheTargetCannotLoad(t *testing.T) {
	for name, lost := range map[string]func(*sharedCluster) []string{
		"a gap":           func(c *sharedCluster) []string { return c.keysIn("log")[3:4] },
		"the last object": func(c *sharedCluster) []string { return c.keysIn("log")[5:] },
		"the checkpoint":  func(c *sharedCluster) []string { return c.keysIn("checkpoint") },
		"all objects":     func(c *sharedCluster) []string { return append(c.keysIn("checkpoint"), c.keysIn("log")...) },
	} {
		t.Run(name, func(t *testing.T) {
			simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
				c.count(6, nil)
				c.must(c.store.Delete(t.Context(), lost(c)))
				owner, _ := c.owner()
				c.drain(owner)
				successor, _ := c.owner()
				c.kill(successor)
				c.wantCount("6")
			})
		})
	}
}

func TestSlowPreloadIsNotOvertakenByCheckpoints(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(1, nil)
		owner, _ := c.owner()
		for i := range c.gates {
			c.gates[i].Hold(isCheckpointRead)
		}
		var draining sync.WaitGroup
		draining.Go(func() { c.drain(owner) })
		time.Sleep(time.Second)
		before := c.keysIn("checkpoint")
		c.count(40, nil)
		if after := c.keysIn("checkpoint"); !slices.Equal(after, before) {
			t.Errorf("%v has replaced %v", after, before)
		}
		for i := range c.gates {
			c.gates[i].Release()
		}
		draining.Wait()
		c.wantCount("41")
	})
}

func TestDrainOverDistanceDelaysNoWriteForASecond(t *testing.T) {
	simulateBothLogs(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(3, nil)
		c.delayAllLinks(40 * time.Millisecond)
		owner, _ := c.owner()
		if slowest := c.underLoad(100*time.Millisecond, func() { c.drain(owner) }); slowest >= time.Second {
			t.Errorf("a write took %s", slowest)
		}
	})
}
