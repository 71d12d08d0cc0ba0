package replicated

import (
	"context"
	"errors"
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

// The first leader dies with an outcome that its successor decides otherwise. When it returns, the
// leader is a replica whose engine was ahead of its history after a crash.
func TestLeaderWithAGapCorrectsAnEarlierLeader(t *testing.T) {
	suite.Simulation(t)
	for _, pair := range []struct{ first, next release }{{lenient, strict}, {strict, lenient}} {
		pair.first.hasLog = true
		pair.next.hasLog = true
		t.Run(pair.first.build, func(t *testing.T) {
			simulateReleases(t, []string{diskKind}, pair.next, func(t *testing.T, c *releaseCluster) {
				first := c.nodes[0]
				c.switchTo(pair.first, inOrder, first)
				c.dieAfterDeciding(first)
				want := c.read("d")
				time.Sleep(5 * time.Second)
				c.switchTo(pair.next, c.crashAll, c.nodes[1:]...) // the leader forgets the other build
				c.lead(c.nodes[1])
				c.must(errors.Join(c.write(nil), c.write(nil)))
				c.switchTo(pair.next, c.kill, c.nodes[2])
				c.lead(c.nodes[2])
				c.switchTo(pair.next, alreadyDown, first)
				time.Sleep(time.Minute)
				c.lead(first)
				if got := c.read("d"); got != want {
					t.Errorf("the count was %s, and is %s", want, got)
				}
			})
		})
	}
}

// No follower has another build when the write is logged, so the entry is not marked. The engine of
// its leader refuses it, and a crash loses that outcome.
func TestEngineWithAGapGivesWayToAnotherBuildsDecision(t *testing.T) {
	suite.Simulation(t)
	withLog := release{build: strict.build, refusesFrom: 1, hasLog: true}
	simulateReleases(t, []string{diskKind}, withLog, func(t *testing.T, c *releaseCluster) {
		first := c.nodes[0]
		c.lead(first)
		c.count(1, nil)
		first.faults.set("Batch", func() error {
			c.net.Cut(first.ip)
			return nil
		})
		written := make(chan error)
		go func() { written <- c.write(disputed) }()
		time.Sleep(100 * time.Millisecond)
		c.crashAll(nil)
		first.faults.set("Batch", nil)
		c.net.Heal(first.ip)
		c.loseOutcomes(first)
		c.switchTo(lenient, alreadyDown, c.nodes[1:]...)
		c.must(<-written)
		c.switchTo(lenient, alreadyDown, first)
		time.Sleep(time.Minute)
		c.wantEverywhere(2)
	})
}

// The leader has a gap, so its follower is blocked there. It must record later refusals anyway.
func TestFollowerRecordsTheOutcomesAfterAGap(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{diskKind}, lenient, func(t *testing.T, c *releaseCluster) {
		ahead := c.nodes[1]
		follower := c.nodes[2]
		c.switchTo(release{build: lenient.build, hasLog: true}, inOrder, ahead)
		c.lead(c.nodes[0])
		c.count(1, nil)
		c.must(errors.Join(c.write(nil), c.write(nil), c.write(nil)))
		c.crashAll(nil)
		follower.faults.set("Load", func() error { return errors.New("the snapshot has not arrived yet") })
		c.switchTo(strict, alreadyDown, ahead, follower)
		time.Sleep(20 * time.Second)
		c.wantRefused(strict)
		c.crashAll(nil)
		follower.faults.set("Load", nil)
		c.switchTo(lenient, alreadyDown, follower)
		time.Sleep(20 * time.Second)
		c.wantCount("6")
	})
}

// dieAfterDeciding lets n lead, and decide a disputed write to the key "d". No other replica learns
// that outcome. It returns when a successor has decided the write.
func (c *releaseCluster) dieAfterDeciding(n *node) {
	c.lead(n)
	c.count(1, nil)
	n.faults.set("Batch", func() error {
		c.net.Cut(n.ip)
		return nil
	})
	var writer sync.WaitGroup
	writer.Go(func() { _, _ = c.Write(c.t.Context(), "t", "d", disputed) })
	time.Sleep(500 * time.Millisecond)
	c.kill(n)
	n.faults.set("Batch", nil)
	c.net.Heal(n.ip)
	writer.Wait()
}
