package replicated

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

func TestOrderlyStopSavesTheStateForAStricterRelease(t *testing.T) {
	simulateReleases(t, allKinds, lenient, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		c.count(3, disputed)
		c.net.Cut(memberHost)
		c.switchTo(strict, inOrder, c.nodes...)
		c.net.Heal(memberHost)
		c.wantRefused(strict)
		c.wantEverywhere(3)
	})
}

func TestStricterReleaseAfterACrashWaitsForTheOldOne(t *testing.T) {
	suite.Simulation(t)
	// With the same name, the releases differ only in a setting.
	for _, next := range []release{strict, {build: lenient.build, refusesFrom: 1}} {
		t.Run(next.build, func(t *testing.T) {
			simulateReleases(t, allKinds, lenient, func(t *testing.T, c *releaseCluster) {
				defer c.keepsReplicas()()
				c.must(c.write(disputed))
				c.must(c.write(nil))
				if next.build == lenient.build && c.kind == sharedKind {
					time.Sleep(2 * recordDelay)
				}
				c.switchTo(next, c.crashAll, c.nodes...)
				c.wantUnavailable()
				c.wantStatus("lenient", "refuses write 3")
				time.Sleep(time.Minute)

				c.switchTo(lenient, c.kill, c.nodes[1])
				c.wantCount("4")
				c.switchTo(next, inOrder, c.nodes[1])
				c.wantEverywhere(2)
			})
		})
	}
}

// Each build has applied a write that the other refuses, and the log of node 1 has both.
func TestLogOfTwoBuildsIsAppliedInTurns(t *testing.T) {
	other := release{build: "other", refusesFrom: 1, value: "contested"}
	n := newLocalNode(t, other.program())
	entries := increments(1, 3)
	entries[0].Value = disputed
	entries[1].Value = []byte(other.value)
	r := n.replica(1)
	n.must(r.log.Append(datanode.Position{}, entries))
	r.history.Put(&datanodepb.Outcomes{LastSequence: 3}, r.LogEnd())
	for _, next := range []release{other, strict} {
		n.program = next.program()
		n.restart()
		r = n.replica(1)
		n.must(n.storage.saveStates(t.Context()))
	}
	n.wantCounts(r, counters{"k": 3})
}

// No replica has recorded the outcome of the last write, but its entry names the build.
func TestPowerFailureLosesNoAcknowledgedWrite(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, allKinds, lenient, func(t *testing.T, c *releaseCluster) {
		c.must(c.write(disputed))
		c.switchTo(strict, func(n *node) {
			c.crashAll(n)
			c.loseOutcomes(n)
		}, c.nodes...)
		c.wantUnavailable()
		c.wantStatus("may have applied")
		c.switchTo(lenient, inOrder, c.nodes[2])
		c.wantCount("3")
	})
}

func TestRefusedWriteStaysWithoutEffect(t *testing.T) {
	simulateReleases(t, allKinds, strict, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		c.wantRefused(strict)
		c.switchTo(lenient, c.crashAll, c.nodes...)
		c.wantEverywhere(0)
	})
}

func TestFailoverToAnotherBuildKeepsEachOutcome(t *testing.T) {
	suite.Simulation(t)
	for _, pair := range []struct{ leads, follows release }{{lenient, strict}, {strict, lenient}} {
		leads := pair.leads
		t.Run(leads.build, func(t *testing.T) {
			simulateReleases(t, localKinds, pair.follows, func(t *testing.T, c *releaseCluster) {
				defer c.keepsReplicas()()
				c.switchTo(leads, inOrder, c.nodes[0])
				c.lead(c.nodes[0])
				applied := 0
				if c.write(disputed) == nil {
					applied = 1
				}
				c.kill(c.nodes[0])
				if leads.build == strict.build {
					c.wantCount("2")
				}
				time.Sleep(10 * time.Second)
				c.start(c.nodes[0])
				time.Sleep(15 * time.Second)
				c.wantEverywhere(applied)
			})
		})
	}
}

func TestStatusNamesTheBuildThatHasAppliedAWrite(t *testing.T) {
	suite.Simulation(t)
	declared := release{build: "declared", versions: datanode.DataVersions{Lowest: 1, Highest: 1}}
	for successor, kinds := range map[*release][]string{&lenient: allKinds, &declared: {memoryKind}} {
		t.Run(successor.build, func(t *testing.T) {
			simulateReleases(t, kinds, *successor, func(t *testing.T, c *releaseCluster) {
				defer c.keepsReplicas()()
				c.leaveWriteToSuccessor(c.nodes[0])
				time.Sleep(2 * recordDelay)
				c.switchTo(strict, c.crashAll, c.nodes...)
				c.wantUnavailable()
				c.wantStatus("Run build " + successor.build)
				c.switchTo(*successor, inOrder, c.nodes[1])
				time.Sleep(time.Minute)
				c.wantEverywhere(1)
			})
		})
	}
}

// The follower has the leader's build, but must keep the outcome through a crash. A strict leader
// would be free to refuse the write otherwise.
func TestFollowerOfTheSameBuildKeepsAConfirmedOutcome(t *testing.T) {
	suite.Simulation(t)
	writes := map[string]func(*releaseCluster){
		"logged beside another build": func(c *releaseCluster) {
			c.lead(c.nodes[1])
			c.switchTo(strict, inOrder, c.nodes[0])
			c.kill(c.nodes[0])
			time.Sleep(10 * time.Second)
			c.must(c.write(disputed))
		},
		"logged by another build": func(c *releaseCluster) { c.leaveWriteToSuccessor(c.nodes[0]) },
	}
	for name, write := range writes {
		t.Run(name, func(t *testing.T) {
			simulateReleases(t, localKinds, lenient, func(t *testing.T, c *releaseCluster) {
				write(c)
				leader, _ := c.rolesOfFirstRegion()
				c.crashAll(nil)
				others := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == leader })
				c.switchTo(strict, alreadyDown, others...)
				time.Sleep(30 * time.Second)
				c.wantUnavailable()
				c.start(leader)
				time.Sleep(time.Minute)
				c.wantEverywhere(1)
			})
		})
	}
}

// An engine can only take back a write that is alone in its batch.
func TestWriteThatAnotherBuildHasAppliedHasItsOwnBatch(t *testing.T) {
	own := buildOf(Config{})
	decided := []*datanodepb.Decision{{AfterSequence: 1, LastSequence: 2, Build: "other"}}
	f := &outcomeChecker{build: &own, recorded: &datanodepb.Outcomes{LastSequence: 2, Decisions: decided}}
	if entry := (&datanodepb.Entry{Build: own.id}); f.needsOwnBatch(1, entry) || !f.needsOwnBatch(2, entry) {
		t.Error("only write 2 needs its own batch")
	}
}

// The leader's engine has applied a write, and crashes before any other replica learns that.
func TestEngineThatIsAheadGivesWayToItsSuccessor(t *testing.T) {
	suite.Simulation(t)
	for name, recorded := range map[string]bool{"recorded": true, "unrecorded": false} {
		t.Run(name, func(t *testing.T) {
			simulateReleases(t, []string{diskKind}, strict, func(t *testing.T, c *releaseCluster) {
				n := c.nodes[0]
				c.switchTo(release{build: lenient.build, hasLog: true}, inOrder, n)
				c.lead(n)
				c.count(1, nil)
				n.faults.set("Batch", func() error {
					c.net.Cut(n.ip)
					return nil
				})
				var writer sync.WaitGroup
				writer.Go(func() { c.wantRefused(strict) })
				time.Sleep(500 * time.Millisecond)
				c.kill(n)
				if !recorded {
					c.loseOutcomes(n)
				}
				n.faults.set("Batch", nil)
				c.net.Heal(n.ip)
				writer.Wait()
				c.start(n)
				time.Sleep(time.Minute)
				c.wantEverywhere(1)
			})
		})
	}
}

// The leader has got a snapshot, and has released its log. A follower has that log, but no
// outcomes.
func TestLeaderNamesOutcomesBeforeItsLog(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{memoryKind}, lenient, func(t *testing.T, c *releaseCluster) {
		c.lead(c.nodes[2])
		c.count(3, disputed)
		withoutOutcomes := func(n *node) {
			c.kill(n)
			c.loseOutcomes(n)
		}
		sameBuild := release{build: lenient.build, refusesFrom: 1}
		c.switchTo(sameBuild, withoutOutcomes, c.nodes[0])
		c.lead(c.nodes[0])
		c.switchTo(sameBuild, withoutOutcomes, c.nodes[1])
		c.count(1, nil)
		time.Sleep(10 * time.Second)
		c.wantEverywhere(4)
	})
}

// The followers can't apply what the leader accepts. They stay in sync, so the region takes writes.
func TestCanaryNeitherStopsItsRegionNorCopiesItAgainAndAgain(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, localKinds, strict, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		canary := c.nodes[0]
		old := c.nodes[1]
		c.switchTo(lenient, inOrder, canary)
		c.lead(canary)
		slowest := c.underLoad(time.Second, func() { // it doesn't use the key "k"
			for range 30 {
				c.count(1, disputed)
			}
		})
		if copies := c.metric(old, "snapshots_installed_total"); slowest > time.Second || copies < 1 || copies > 4 {
			t.Errorf("the slowest write took %s, and a follower has installed %d snapshots", slowest, copies)
		}
		c.wantStatus("strict", "lenient")
		time.Sleep(time.Minute)
		c.wantEverywhere(30)
	})
}

// With the same build, an engine gets whole batches, and can't take the later writes back.
func TestInconsistentEngineGetsASnapshot(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{diskKind}, strict, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		c.switchTo(release{build: strict.build}, inOrder, c.nodes[0])
		c.lead(c.nodes[0])
		var writers sync.WaitGroup
		c.net.Delay(c.nodes[0].ip, c.nodes[1].ip, 10*time.Millisecond) // so the writes share a batch
		for i := range 20 {
			writers.Go(func() {
				time.Sleep(time.Duration(i) * 100 * time.Microsecond)
				c.count(1, [][]byte{nil, disputed}[i%2])
			})
		}
		testwait.Poller{Timeout: 5 * time.Second, Interval: time.Millisecond}.Until(t, "a follower is inconsistent", func() bool {
			markers, _ := filepath.Glob(filepath.Join(c.nodes[1].dir, "region-*", divergedFile))
			return len(markers) > 0
		})
		c.switchTo(strict, c.kill, c.nodes[1])
		writers.Wait()
		time.Sleep(time.Minute)
		c.wantEverywhere(20)
	})
}

func TestOperatorAcceptsTheRefusalsOfANewRelease(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, localKinds, lenient, func(t *testing.T, c *releaseCluster) {
		c.must(c.write(disputed))
		c.must(c.write(nil))
		c.switchTo(strict, c.crashAll, c.nodes...)
		c.wantUnavailable()
		for _, folder := range c.replicaFolders() {
			c.must(os.WriteFile(filepath.Join(folder, acceptLossFile), nil, 0o600))
		}
		c.switchTo(strict, inOrder, c.nodes...)
		c.wantEverywhere(1)
	})
}

func TestUnreadableSnapshotOfAnotherBuildIsKept(t *testing.T) {
	suite.Simulation(t)
	newer := release{build: "newer", format: 1}
	simulateReleases(t, []string{memoryKind, sharedKind}, newer, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		c.switchTo(lenient, inOrder, c.nodes...)
		c.wantStatus("newer", "can't read the snapshot")
		c.switchTo(newer, inOrder, c.nodes...)
		c.wantEverywhere(0)
	})
}

// The blocked replicas save their states at the stop, in a format that the needed build lacks.
func TestRollbackFromABlockedReleaseWithANewSnapshotFormat(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{memoryKind}, lenient, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		next := release{build: "next", refusesFrom: 1, format: 1}
		c.count(1, nil)
		c.count(1, disputed)
		c.switchTo(next, c.crashAll, c.nodes...)
		c.wantStatus("Run build lenient")
		c.switchTo(lenient, inOrder, c.nodes...)
		c.wantEverywhere(2)
		c.switchTo(next, inOrder, c.nodes...)
		c.count(1, nil)
		c.switchTo(next, inOrder, c.nodes...)
		c.wantEverywhere(3)
		if files, err := filepath.Glob(filepath.Join(c.nodes[0].dir, "region-*", snapshotFile+"*")); len(files) != 1 {
			t.Errorf("the snapshots are %v (%v)", files, err)
		}
	})
}

func TestSplitBetweenBuildsKeepsARefusal(t *testing.T) {
	suite.Simulation(t)
	for _, leader := range []release{strict, {build: lenient.build, refusesFrom: 1}} {
		t.Run(leader.build, func(t *testing.T) { testSplitKeepsARefusal(t, leader) })
	}
}

func testSplitKeepsARefusal(t *testing.T, leader release) {
	simulateReleases(t, localKinds, lenient, func(t *testing.T, c *releaseCluster) {
		c.switchTo(leader, inOrder, c.nodes[0])
		c.lead(c.nodes[0])
		for _, n := range c.nodes {
			n.faults.set("Load", func() error {
				time.Sleep(300 * time.Millisecond)
				return nil
			})
		}
		c.net.Delay(c.nodes[0].ip, c.nodes[1].ip, 40*time.Millisecond)
		ctx, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		writer.Go(func() {
			for ctx.Err() == nil {
				_, _ = c.Write(ctx, "t", "k", disputed)
				time.Sleep(5 * time.Millisecond)
			}
		})
		c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion("t")))
		stop()
		writer.Wait()
		c.wantEqualReplicas()
	})
}

func TestStopDoesNotWaitForASlowSave(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		c.count(3, nil)
		n := c.nodes[0]
		began := time.Now()
		n.faults.set("Sync", func() error {
			time.Sleep(time.Minute)
			return nil
		})
		n.stop()
		if time.Since(began) > 13*time.Second {
			t.Errorf("the stop took %s", time.Since(began))
		}
		n.faults.set("Sync", nil)
		time.Sleep(time.Minute)
		c.start(n)
		c.wantOnEachNode("3")
	})
}

func TestSharedStopDoesNotWaitForASlowSave(t *testing.T) {
	simulateShared(t, 1, func(t *testing.T, c *sharedCluster) {
		c.count(3, nil)
		owner, _ := c.owner()
		owner.faults.set("Snapshot", func() error {
			time.Sleep(time.Minute)
			return nil
		})
		began := time.Now()
		owner.stop()
		if time.Since(began) > 13*time.Second {
			t.Errorf("the stop took %s", time.Since(began))
		}
		c.wantCount("3")
		time.Sleep(2 * time.Minute)
	})
}
