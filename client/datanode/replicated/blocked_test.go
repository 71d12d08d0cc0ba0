package replicated

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// blockFollowers lets the lenient first node lead, and apply writes that its strict followers
// refuse. The last ones fall into the pause between two snapshots.
func (c *releaseCluster) blockFollowers(writes int) {
	c.switchTo(lenient, inOrder, c.nodes[0])
	c.lead(c.nodes[0])
	for range writes {
		c.count(1, disputed)
	}
	c.wantStatus("is blocked", "lenient")
}

func TestDrainWaitsForAReplicaThatCanLead(t *testing.T) {
	suite.Simulation(t)
	for name, added := range map[string]release{"strict": strict, "lenient": lenient} {
		t.Run(name, func(t *testing.T) {
			simulateReleases(t, localKinds, strict, func(t *testing.T, c *releaseCluster) {
				c.blockFollowers(15)
				c.addNode(added)
				slowest := c.underLoad(time.Second, func() { c.drain(c.nodes[0]) })
				if copies := c.migrations(); slowest > time.Second || copies != 1 {
					t.Errorf("the slowest write took %s, and the drain has copied the region %d times", slowest, copies)
				}
				c.kill(c.nodes[0])
				c.wantEqualReplicas()
				c.wantCount(fmt.Sprint(firstSnapshotSeq + 15))
			})
		})
	}
}

func TestDrainSavesALargeSharedRegionForAStricterOwner(t *testing.T) {
	suite.Simulation(t)
	large := release{build: lenient.build, padding: maxAwaitedBytes}
	simulateReleases(t, []string{sharedKind}, large, func(t *testing.T, c *releaseCluster) {
		c.lead(c.nodes[0])
		c.switchTo(strict, inOrder, c.nodes[1], c.nodes[2])
		c.count(1, disputed)
		c.drain(c.nodes[0])
		time.Sleep(time.Minute)
		c.wantEverywhere(1)
	})
}

// The third node leaves the in-sync set before the leader is blocked.
func TestNodeWithTheNeededBuildRejoinsABlockedLeader(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, localKinds, lenient, func(t *testing.T, c *releaseCluster) {
		c.lead(c.nodes[0])
		c.count(1, disputed)
		c.switchTo(strict, c.crashAll, c.nodes[1], c.nodes[2])
		c.wantStatus("Run build lenient on node 2 or 3")
		c.start(c.nodes[0])
		time.Sleep(time.Minute)
		c.wantEverywhere(1)
	})
}

func TestStatusAsksForTheNodeThatCanSendASnapshot(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{diskKind}, lenient, func(t *testing.T, c *releaseCluster) {
		c.lead(c.nodes[0])
		c.crashAll(nil)
		for _, folder := range c.replicaFolders()[1:] {
			c.must(writeText(filepath.Join(folder, divergedFile), []byte(inconsistentPrefix+"lenient\nan outcome differs")))
		}
		c.switchTo(lenient, alreadyDown, c.nodes[1:]...)
		c.wantStatus("needs a snapshot", "an outcome differs", "Start node 1,")
		c.start(c.nodes[0])
		time.Sleep(time.Minute)
		c.wantEverywhere(0)
	})
}

func TestSnapshotThatAFollowerCantLoadIsRepeatedWithPauses(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{diskKind}, lenient, func(t *testing.T, c *releaseCluster) {
		n := c.nodes[0]
		var loads atomic.Int64
		n.faults.set("Load", func() error {
			loads.Add(1)
			return errors.New("unknown row format")
		})
		c.replaceDisk(n)
		time.Sleep(5 * time.Minute)
		if got := loads.Load(); got < 2 || got > 15 {
			t.Errorf("the follower has got %d snapshots", got)
		}
		n.faults.set("Load", nil)
		time.Sleep(time.Minute)
		c.wantEverywhere(0)
	})
}

func TestRestoreElectsTheReplicaThatIsNotBlocked(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, localKinds, strict, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		c.lead(c.nodes[1])
		backup := c.backUp()
		c.blockFollowers(15)
		c.restore(backup)
		c.count(1, nil)
		c.endQuarantine()
		time.Sleep(2 * time.Minute)
		c.wantEverywhere(16)
	})
}

func TestBuildsThatDisagreeKeepEachOutcomeOnSlowLinks(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, allKinds, strict, func(t *testing.T, c *releaseCluster) {
		defer c.keepsReplicas()()
		c.delayAllLinks(80 * time.Millisecond)
		c.wantRefused(strict)
		c.switchTo(lenient, inOrder, c.nodes[0])
		c.lead(c.nodes[0])
		c.count(5, disputed)
		c.switchTo(strict, c.kill, c.nodes[0])
		c.switchTo(lenient, inOrder, c.nodes[0])
		for _, n := range c.nodes {
			c.switchTo(strict, inOrder, n)
		}
		time.Sleep(time.Minute)
		c.wantEverywhere(5)
	})
}

func TestNodeLimitsTheFetchesOfItsBlockedReplicas(t *testing.T) {
	suite.Simulation(t)
	simulateReleases(t, []string{memoryKind}, lenient, func(t *testing.T, c *releaseCluster) {
		const regions, step = 24, 50 * time.Millisecond
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("wide", regions, 3)))
		n := c.nodes[0]
		c.switchTo(strict, inOrder, n)
		for _, other := range c.nodes[1:] {
			c.net.Delay(other.ip, n.ip, 2*step) // so a fetch that begins in a step ends in a later one
		}
		var writers sync.WaitGroup
		defer writers.Wait()
		for key := range 8 * regions {
			writers.Go(func() { _, _ = c.Write(t.Context(), "wide", fmt.Sprint(key), disputed) }) // the strict node may lead
		}
		var fetched, most int
		for range 10 * time.Second / step {
			time.Sleep(step)
			now := c.metric(n, "snapshots_installed_total")
			most = max(most, now-fetched)
			fetched = now
		}
		if most != 2 || fetched < regions/2 {
			t.Errorf("the node has fetched %d snapshots, and %d at a time", fetched, most)
		}
	})
}

func TestBlockedReplicaLeavesRoomInTheLog(t *testing.T) {
	const limit, valueBytes = 1 << 20, 10 << 10
	n := newLocalNode(t, strict.program())
	r := n.replica(1)
	n.storage.budget.limit.Store(limit)
	r.fetches.count(r.leaderBuild.Load()) // it asks for no snapshot
	r.fetches.pause = math.MaxInt64
	var err error
	for seq := 1; err == nil && seq <= limit/valueBytes; seq++ {
		entries := increments(seq, seq)
		entries[0].Value = bytes.Repeat([]byte{1}, valueBytes)
		if seq == 1 {
			entries[0].Value = disputed
		}
		_, err = r.append(&datanodepb.AppendRequest{
			Route: &datanode.Route{LeaderEpoch: 1}, PreviousEpoch: r.LogEnd().Epoch, PreviousSequence: r.LogEnd().Seq, Entries: entries,
			Outcomes: &datanodepb.Outcomes{LastSequence: uint64(seq)}, Build: lenient.build,
		})
		r.fetches.leaderBuild = r.leaderBuild.Load()
	}
	if size := r.log.Bytes(); err == nil || size < limit/2 || size > limit*5/8+2*valueBytes {
		t.Errorf("the log has %d bytes, and the last append ends with %v", size, err)
	}
}
