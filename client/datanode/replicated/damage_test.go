package replicated

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// changeFiles rewrites, in place, the files below dir that match pattern.
func changeFiles(t *testing.T, dir, pattern string, change func([]byte) []byte) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, pattern))
	changed := false
	for _, path := range paths {
		old, err := os.ReadFile(path)
		data := change(bytes.Clone(old))
		if err := cmp.Or(err, os.WriteFile(path, data, 0o600)); err != nil {
			t.Fatal(err)
		}
		changed = changed || !bytes.Equal(old, data)
	}
	if !changed {
		t.Fatalf("no file %s has changed", pattern)
	}
}

func emptied([]byte) []byte { return nil }

func replacing(old, next string) func([]byte) []byte {
	return func(data []byte) []byte { return bytes.ReplaceAll(data, []byte(old), []byte(next)) }
}

func (c *cluster) replaceDisk(n *node) {
	c.kill(n)
	n.dir = c.t.TempDir()
	c.start(n)
	time.Sleep(5 * time.Second)
}

// wantRebuilt checks that n has found damage, and that all replicas soon have the count.
func (c *cluster) wantRebuilt(n *node, count string) {
	c.t.Helper()
	began := time.Now()
	c.wantOnEachNode(count)
	for _, other := range c.nodes {
		if got := c.metric(other, "damaged_replicas_total"); (got > 0) != (other == n) || time.Since(began) > time.Minute {
			c.t.Errorf("node %d has counted %d damaged replicas, and the repair took %s", other.id, got, time.Since(began))
		}
	}
}

// A replica with a lost or damaged file must not come back empty.
func TestDamagedReplicaIsRebuilt(t *testing.T) {
	suite.Simulation(t)
	for _, pattern := range []string{"log/*", "log/manifest*", "region-*/snapshot", "region-*/replica.pb"} {
		t.Run(pattern, func(t *testing.T) {
			simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
				c.count(5, nil)
				leader, _ := c.rolesOfFirstRegion()
				c.kill(leader)
				changeFiles(t, leader.dir, pattern, emptied)
				c.start(leader)
				began := time.Now()
				if c.wantOnEachNode("5"); time.Since(began) > time.Minute {
					t.Errorf("the repair took %s", time.Since(began))
				}
			})
		})
	}
}

func TestEngineThatHasLostDataIsRebuilt(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		c.count(5, make([]byte, 2000)) // enough for a Sync
		c.nodes[0].stop()
		c.must(os.RemoveAll(filepath.Join(c.nodes[0].dir, engineDir)))
		c.start(c.nodes[0])
		c.wantRebuilt(c.nodes[0], "5")
	})
}

func TestDamagedFileOfALeaderIsNotCopied(t *testing.T) {
	for pattern, change := range map[string]func([]byte) []byte{
		"log/*.wal": replacing("accept", "refuse"), "region-*/snapshot": replacing(`"k"`, `"x"`),
	} {
		t.Run(pattern, func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, c *cluster) {
				for range 2 { // each makes a snapshot
					c.count(1, make([]byte, 1000))
				}
				c.count(1, []byte("accept"))
				leader, followers := c.rolesOfFirstRegion()
				changeFiles(t, leader.dir, pattern, change)
				c.replaceDisk(followers[0])
				c.wantOnEachNode("3")
				if got := c.metric(leader, "file_damages_total"); got != 1 {
					t.Errorf("the leader has repaired %d files", got)
				}
			})
		})
	}
}

func TestLocalErrorOfApplyLosesNoWrite(t *testing.T) {
	for _, fault := range []error{syscall.EIO, ErrEngineFailed} {
		for i, role := range []string{"leader", "follower"} {
			t.Run(fmt.Sprint(role, ": ", fault), func(t *testing.T) {
				simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
					c.count(2, nil)
					leader, followers := c.rolesOfFirstRegion()
					n := []*node{leader, followers[0]}[i]
					n.faults.failOnce("Apply", fault)
					if got := c.count(1, nil); got != "3" { // no later write shows the difference
						t.Errorf("the write has returned %s", got)
					}
					if role == "follower" && !errors.Is(fault, ErrEngineFailed) {
						n = nil // a snapshot unblocks it
					}
					c.wantRebuilt(n, "3")
				})
			})
		}
	}
}

func TestErrorOfApplyDuringAReplayIsFound(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		c.count(3, nil)
		_, followers := c.rolesOfFirstRegion()
		c.kill(followers[0])
		followers[0].faults.failOnce("Apply", syscall.EIO)
		c.start(followers[0])
		c.wantRebuilt(nil, "3")
	})
}

func TestRefusalsOfAllReplicasAreNoDamage(t *testing.T) {
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		for _, n := range c.nodes {
			for range 4 {
				if _, err := c.Write(t.Context(), "t", "k", []byte("refuse")); !errors.Is(err, ErrRefused) {
					t.Errorf("got %v", err)
				}
			}
			c.count(1, nil)
			c.kill(n)
			c.start(n)
		}
		c.wantRebuilt(nil, "3")
	})
}

func TestFailuresOfQuery(t *testing.T) {
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		leader, _ := c.rolesOfFirstRegion()
		leader.faults.set("Query", func() error { panic("out of range") })
		began := time.Now()
		if _, err := c.Read(t.Context(), "t", "k", nil); !strings.Contains(fmt.Sprint(err), "out of range") || time.Since(began) > 0 {
			t.Errorf("after a panic: %v, in %s", err, time.Since(began))
		}
		leader.faults.failOnce("Query", ErrEngineFailed)
		if got, err := c.Read(t.Context(), "t", "k", nil); string(got) != "1" {
			t.Errorf("after a failure of the engine: %q, %v", got, err)
		}
		c.wantRebuilt(leader, "1")
	})
}

func TestOperatorAcceptsALoss(t *testing.T) {
	for name, p := range map[string]program{"memory": countersProgram(1 << 20), "disk": fileEngineProgram()} {
		t.Run(name, func(t *testing.T) {
			n := newLocalNode(t, p)
			r, other := n.replica(1), n.replica(2)
			n.follow(r, 0, 1, 3, increments(1, 3)...)
			n.must(r.backend.checkpoint())
			n.follow(r, 3, 1, 4, increments(4, 4)...)
			n.follow(other, 0, 1, 0, increments(5, 5)...)
			changeFiles(t, n.dir, "log/*.wal", replacing("id-4", "id-9"))
			n.restart()
			if _, err := n.tryReplica(1); !errors.Is(err, sharedlog.ErrDamaged) || n.replica(2).LogEnd().Seq != 1 {
				t.Errorf("the replica with the damaged entry opens with %v", err)
			}
			if name == "disk" {
				changeFiles(t, r.info.Dir, snapshotFile, emptied)
			}
			n.must(os.WriteFile(r.path(acceptLossFile), nil, 0o600))
			for range 2 {
				n.restart()
				n.wantCounts(n.replica(1), counters{"k": 3})
			}
		})
	}
}

// The last leader has lost its record of the outcomes, as after a power failure.
func TestWriteThatTheLastLeaderRefusesInAReplayIsSaved(t *testing.T) {
	simulateWith(t, withLargeLog(onDisk), 1, func(t *testing.T, c *cluster) {
		c.count(3, nil)
		leader, followers := c.rolesOfFirstRegion()
		followers[0].stop()
		followers[1].stop()
		c.kill(leader)
		c.must(os.Remove(filepath.Join(leader.dir, journalFile)))
		leader.faults.failOnce("Apply", syscall.EIO)
		c.start(leader)
		c.count(1, nil)
		c.start(followers[0])
		c.wantRollbackNotice(true)
		if got := c.savedCount(followers[0], 0); got < 3 {
			t.Errorf("%d writes were saved", got)
		}
	})
}

func TestVerificationFindsADifferentState(t *testing.T) {
	simulateBothKinds(t, 1, func(t *testing.T, c *cluster) {
		_, followers := c.rolesOfFirstRegion()
		followers[0].faults.failOnce("Apply", errDoNothing)
		c.count(3, nil)
		_, err := c.Metasrv().Cluster().VerifyRegions(t.Context(), &metasrvpb.VerifyRegionsRequest{RegionIds: []uint64{uint64(c.firstRegion("t"))}})
		c.must(err)
		c.awaitProblem("replicas_differ", fmt.Sprint("node ", followers[0].id))
	})
}
