package replicated

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

func (c *releaseCluster) read(key string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	value, err := c.Read(ctx, "t", key, nil)
	c.must(err)
	return string(value)
}

// A disputed write is applied while a read waits for the followers. Then its leader dies.
func TestReadShowsOnlyConfirmedOutcomes(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, localKinds, strict, func(t *testing.T, c *releaseCluster) {
		leader := c.nodes[0]
		c.switchTo(lenient, inOrder, leader)
		c.lead(leader)
		c.count(1, nil)
		for _, n := range c.nodes[1:] {
			c.net.Delay(leader.ip, n.ip, 80*time.Millisecond)
			c.net.Delay(n.ip, leader.ip, 80*time.Millisecond)
		}
		var writers sync.WaitGroup
		writers.Go(func() { _, _ = c.Write(t.Context(), "t", "other", nil) })
		time.Sleep(10 * time.Millisecond)
		writers.Go(func() {
			time.Sleep(10 * time.Millisecond)
			_, _ = c.Write(t.Context(), "t", "d", disputed)
		})
		seen := c.read("d")
		c.kill(leader)
		writers.Wait()
		if later := c.read("d"); later < seen {
			t.Errorf("a read has returned %s, and a later one %s", seen, later)
		}
	})
}

// One batch has a refused write and an applied one. Its owner dies before it has recorded that.
func TestSharedReadShowsOnlyRecordedOutcomes(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{sharedKind}, lenient, func(t *testing.T, c *releaseCluster) {
		n := c.nodes[0]
		holding := strict
		holding.onRefusal = func() { c.gates[0].Hold(isAppend) }
		c.switchTo(holding, inOrder, n)
		c.lead(n)
		time.Sleep(2 * recordDelay)
		var clients sync.WaitGroup
		c.gates[0].Hold(isAppend)
		for _, value := range [][]byte{nil, disputed, nil} { // the first write makes the others share a batch
			clients.Go(func() { c.must(c.write(value)) })
			time.Sleep(time.Millisecond)
		}
		c.gates[0].Release()
		time.Sleep(time.Millisecond)
		var seen string
		clients.Go(func() { seen = c.read("k") })
		time.Sleep(100 * time.Millisecond)
		c.kill(n)
		clients.Wait()
		if seen != "5" {
			t.Errorf("a read has returned %s, which skips the write that the next owner has applied", seen)
		}
	})
}
