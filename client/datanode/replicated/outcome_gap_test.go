package replicated

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// The engines of these releases are ahead of their records after a crash.
var (
	lenientWithLog = release{build: lenient.build, hasLog: true}
	strictWithLog  = release{build: strict.build, refusesFrom: 1, hasLog: true}
)

// copyOutcomes returns a function that sets the file with the outcomes of n back to its current
// content, as if a crash had lost the later records.
func (c *releaseCluster) copyOutcomes(n *node) (setBack func()) {
	path := filepath.Join(n.dir, journalFile)
	data, err := os.ReadFile(path)
	return func() { c.must(errors.Join(err, os.WriteFile(path, data, 0o600))) }
}

// crashInNextBatch waits until the engine of n gets a batch. It kills n after that batch, before
// its outcomes are recorded or sent. The nodes in also die with it.
func (c *releaseCluster) crashInNextBatch(n *node, also ...*node) {
	began := make(chan func(), 1)
	n.faults.set("Batch", func() error {
		n.faults.set("Batch", nil)
		c.net.Cut(n.ip)
		began <- c.copyOutcomes(n)
		return nil
	})
	setBack := <-began
	time.Sleep(10 * time.Millisecond)
	for _, other := range append(also, n) {
		c.kill(other)
	}
	setBack()
	c.net.Heal(n.ip)
}

// startDisputedWrite writes the key "d" soon, with retries for up to the given time. wait returns
// when it has ended, with any result.
func (c *releaseCluster) startDisputedWrite(timeout time.Duration) (wait func()) {
	var writer sync.WaitGroup
	writer.Go(func() {
		time.Sleep(time.Millisecond)
		ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
		defer cancel()
		_, _ = c.Write(ctx, "t", "d", disputed)
	})
	return writer.Wait
}

// wantSameOn lets each node lead, and checks that it has the key "d" as the current leader has it.
func (c *releaseCluster) wantSameOn(nodes ...*node) {
	c.t.Helper()
	want := c.read("d")
	time.Sleep(time.Minute)
	for _, n := range nodes {
		c.lead(n)
		if got := c.read("d"); got != want {
			c.t.Errorf("a read has returned %s, and node %d returns %s", want, n.id, got)
		}
	}
}

// The first leader dies with an outcome that its successor decides otherwise. When it returns, the
// leader is a replica with a later gap.
func TestLeaderWithAGapCorrectsAnEarlierLeader(t *testing.T) {
	suite.Simulation(t)
	for _, pair := range []struct{ first, next release }{{lenientWithLog, strictWithLog}, {strictWithLog, lenientWithLog}} {
		t.Run(pair.first.build, func(t *testing.T) {
			simulateReleases(t, []string{diskKind}, pair.next, func(t *testing.T, c *releaseCluster) {
				first := c.nodes[0]
				c.switchTo(pair.first, inOrder, first)
				c.lead(first)
				c.count(1, nil)
				wait := c.startDisputedWrite(time.Minute)
				c.crashInNextBatch(first)
				wait()
				time.Sleep(5 * time.Second)
				c.switchTo(pair.next, c.crashAll, c.nodes[1:]...) // the leader forgets the other build
				c.lead(c.nodes[1])
				c.must(errors.Join(c.write(nil), c.write(nil)))
				c.switchTo(pair.next, c.kill, c.nodes[2])
				c.lead(c.nodes[2])
				c.switchTo(pair.next, alreadyDown, first)
				c.wantSameOn(first)
			})
		})
	}
}

// All nodes are strict when the write is logged, and the engine of its leader refuses it. A crash
// loses that outcome, and a lenient successor applies the write.
func TestEngineWithAGapGivesWayToAnotherBuildsDecision(t *testing.T) {
	suite.Simulation(t)
	meanwhile := map[string]func(*releaseCluster){
		"at once": func(*releaseCluster) {},
		"under a leader from a snapshot": func(c *releaseCluster) {
			c.addNode(lenient)
			c.drain(c.nodes[2])
			c.lead(c.nodes[3])
		},
		"after a checkpoint": func(c *releaseCluster) {
			n := c.nodes[0]
			var setBack func()
			n.faults.set("Sync", func() error {
				setBack = c.copyOutcomes(n)
				return nil
			})
			c.net.Cut(n.ip)
			c.start(n)
			time.Sleep(maintenanceInterval / 10)
			n.stop()
			setBack()
			n.faults.set("Sync", nil)
			c.net.Heal(n.ip)
		},
	}
	for name, do := range meanwhile {
		t.Run(name, func(t *testing.T) {
			simulateReleases(t, []string{diskKind}, strictWithLog, func(t *testing.T, c *releaseCluster) {
				first := c.nodes[0]
				c.lead(first)
				c.count(1, nil)
				wait := c.startDisputedWrite(100 * time.Millisecond)
				c.crashInNextBatch(first, c.nodes[1:]...)
				wait()
				c.switchTo(lenient, alreadyDown, c.nodes[1:]...)
				if got := c.read("d"); got != "1" {
					t.Fatalf("the successor counts %s", got)
				}
				do(c)
				c.switchTo(lenient, alreadyDown, first)
				c.wantSameOn(first)
			})
		})
	}
}

// A strict leader logs a write. The engine of its lenient successor applies it, and a crash loses
// that outcome. The strict nodes must not take the gap for one of their own build.
func TestGapNamesTheBuildThatHasDecidedIt(t *testing.T) {
	suite.Simulation(t)
	for _, leadsAgain := range []bool{true, false} {
		t.Run(fmt.Sprint("leads again: ", leadsAgain), func(t *testing.T) {
			simulateReleases(t, []string{diskKind}, strict, func(t *testing.T, c *releaseCluster) {
				first := c.nodes[0]
				successor := c.nodes[1]
				third := c.nodes[2]
				c.switchTo(strict, inOrder, successor) // so its next start replays only the disputed write
				c.lead(first)
				wait := c.startDisputedWrite(100 * time.Millisecond)
				c.crashInNextBatch(first, successor, third)
				wait()
				c.releases[successor.id-1] = lenientWithLog
				c.start(successor)
				c.crashInNextBatch(successor)
				if leadsAgain {
					c.switchTo(lenientWithLog, alreadyDown, successor)
					c.switchTo(strict, alreadyDown, first, third)
				} else {
					c.switchTo(strict, alreadyDown, first, third)
					c.switchTo(lenientWithLog, alreadyDown, successor)
				}
				c.wantSameOn(c.nodes...)
			})
		})
	}
}

// The leader has a gap, so its follower is blocked there. It must record later refusals anyway.
func TestFollowerRecordsTheOutcomesAfterAGap(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{diskKind}, lenient, func(t *testing.T, c *releaseCluster) {
		ahead := c.nodes[1]
		follower := c.nodes[2]
		c.switchTo(lenientWithLog, inOrder, ahead)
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

// The leader has lost its whole file, so its gap doesn't name the build that has applied a write.
func TestFollowerNeedsASnapshotIfAGapHidesItsRecord(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{diskKind}, lenientWithLog, func(t *testing.T, c *releaseCluster) {
		n := c.nodes[0]
		c.leaveWriteToSuccessor(n)
		n.faults.set("Load", func() error { return errors.New("the snapshot has not arrived yet") })
		c.switchTo(strict, alreadyDown, n)
		leader, _ := c.rolesOfFirstRegion()
		c.crashAll(nil)
		c.loseOutcomes(leader)
		for _, other := range c.nodes {
			c.start(other)
		}
		time.Sleep(30 * time.Second)
		c.switchTo(strict, inOrder, n)
		n.faults.set("Load", nil)
		time.Sleep(2 * time.Minute)
		c.wantEverywhere(1)
	})
}

func TestGapsOfOneBuildCostNoSnapshot(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{diskKind}, strictWithLog, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		for _, n := range c.nodes {
			c.lead(n)
			c.count(1, nil)
			var setBack []func()
			for _, other := range c.nodes {
				setBack = append(setBack, c.copyOutcomes(other))
			}
			c.wantRefused(strict)
			c.must(c.write(nil))
			c.crashAll(nil)
			for _, f := range setBack {
				f()
			}
			c.switchTo(strictWithLog, alreadyDown, c.nodes...)
			for _, other := range c.nodes {
				if got := c.metric(other, "snapshots_installed_total"); got != 0 {
					t.Errorf("node %d has installed %d snapshots", other.id, got)
				}
			}
		}
		c.wantEverywhere(2 * len(c.nodes))
	})
}
