package replicated

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (c *cluster) outOfSync() (count int) {
	resp, err := c.Metasrv().Cluster().ListRegions(c.t.Context(), &metasrvpb.ListRegionsRequest{})
	c.must(err)
	for _, region := range resp.GetRegions() {
		for _, r := range region.GetReplicas() {
			if !r.GetInSync() {
				count++
			}
		}
	}
	return count
}

// leaveRoom makes the log of n and the free space of its disk have room bytes together.
func (c *diskCluster) leaveRoom(n *node, room int) {
	c.disks.Store(n, func() datanode.DiskUsage {
		return datanode.DiskUsage{Total: 1 << 30, Free: uint64(max(0, room-logSize(n)))}
	})
}

func TestWritesGoOnUnderALoweredLimit(t *testing.T) {
	simulateDisks(t, 1, func(_ *testing.T, c *diskCluster) {
		for _, n := range c.nodes {
			c.leaveRoom(n, testLogLimit*5/8)
		}
		time.Sleep(3 * time.Second)
		c.count(200, make([]byte, 4<<10))
		c.nodes[2].stop()
		c.count(200, make([]byte, 4<<10))
	})
}

// A follower learns the commit of an entry with the next one, which has no room beside it.
func TestWritesOfMostOfTheLimitFollowEachOther(t *testing.T) {
	simulateDisks(t, 1, func(t *testing.T, c *diskCluster) {
		began := time.Now()
		c.count(4, make([]byte, testLogLimit*2/3))
		if took := time.Since(began); took > 4*time.Second || c.outOfSync() > 0 {
			t.Errorf("the writes took %s, and %d replicas are out of sync", took, c.outOfSync())
		}
	})
}

func TestCrashedFollowerFreesALogAboveItsLimit(t *testing.T) {
	simulateDisks(t, 1, func(t *testing.T, c *diskCluster) {
		_, followers := c.rolesOfFirstRegion()
		n := followers[0]
		c.writeBytes("t", testLogLimit*7/16)
		c.kill(n)
		c.writeBytes("t", testLogLimit/4)
		c.leaveRoom(n, testLogLimit/2)
		c.start(n)
		time.Sleep(time.Minute)
		if c.outOfSync() > 0 {
			t.Errorf("it has not caught up, and its log has %d bytes", logSize(n))
		}
	})
}

// hangOnce lets the next call of a method hang until the test ends.
func hangOnce(n *node, method string) (end func()) {
	hang := make(chan struct{})
	var called atomic.Bool
	n.faults.set(method, func() error {
		if !called.Swap(true) {
			<-hang
		}
		return nil
	})
	return func() { close(hang) }
}

func TestHangingSnapshotLeavesTheLogToOtherRegions(t *testing.T) {
	simulateDisksOn(t, false, 1, func(t *testing.T, c *diskCluster) {
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("other", 3, 3)))
		c.writeBytes("other", 512<<10)
		c.writeBytes("t", 64<<10)
		_, followers := c.rolesOfFirstRegion()
		defer hangOnce(followers[0], "Snapshot")()
		for range 16 {
			c.writeBytes("t", testLogLimit/16)
			time.Sleep(time.Second)
		}
		c.writeBytes("other", testLogLimit)
		time.Sleep(time.Minute)
		if out := c.outOfSync(); out != 1 {
			t.Errorf("%d replicas are out of sync", out)
		}
	})
}

func TestStatusNamesTheRegionThatFillsTheLog(t *testing.T) {
	simulateDisksOn(t, false, 1, func(t *testing.T, c *diskCluster) {
		c.count(3, nil)
		_, followers := c.rolesOfFirstRegion()
		n := followers[0]
		defer hangOnce(n, "Snapshot")()
		c.writeBytes("t", 2*testLogLimit) // faster than the node can tell that it hangs
		c.awaitNotice(fmt.Sprint("no room in the log of node ", n.id), "region 1024/0", "has not returned")
	})
}

func TestSavedEntriesAreGivenUpWithoutAnotherSnapshot(t *testing.T) {
	simulateDisksOn(t, false, 1, func(t *testing.T, c *diskCluster) {
		c.nodes[2].stop()
		c.writeBytes("t", testLogLimit*3/4)
		for _, n := range c.nodes[:2] {
			s := c.service(n).storage
			s.startSaves(s.intact(), (*replica).releaseSaved)
		}
		time.Sleep(2 * time.Second)
		for _, n := range c.nodes[:2] {
			defer hangOnce(n, "Snapshot")()
		}
		c.writeBytes("t", testLogLimit/4)
		if out := c.outOfSync(); out != 1 {
			t.Errorf("%d replicas are out of sync", out)
		}
	})
}

func TestRoundsUnderPressureDontFollowEachWrite(t *testing.T) {
	simulateDisksOn(t, false, 1, func(t *testing.T, c *diskCluster) {
		c.nodes[2].stop()
		n := c.nodes[0]
		var rounds atomic.Int64
		c.disks.Store(n, func() datanode.DiskUsage {
			rounds.Add(1)
			return datanode.DiskUsage{}
		})
		for logSize(n) < testLogLimit*7/8+50<<10 {
			c.writeBytes("t", 32<<10)
		}
		before := rounds.Load()
		for range 100 {
			_, err := c.Write(t.Context(), "t", "k", nil)
			c.must(err)
			time.Sleep(10 * time.Millisecond)
		}
		if count := rounds.Load() - before; count > 10 {
			t.Errorf("100 writes have caused %d rounds", count)
		}
	})
}

// An inconsistent replica takes a snapshot that is older than its checkpoint.
func TestNoEntryIsReleasedDuringAnInstallation(t *testing.T) {
	n := newLocalNode(t, countersProgram(1<<30))
	r := n.replica(1)
	n.follow(r, 0, 1, 3, increments(1, 3)...)
	old, err := os.ReadFile(r.path(snapshotFile))
	n.must(err)
	n.follow(r, 3, 1, 8, increments(4, 10)...)
	n.must(r.backend.checkpoint())
	r.keepForSelf(r.checkpointSeq.Load())
	r.markInconsistent("", "test")
	r.retention.replicatedSeq.Store(8)
	n.must(r.backend.readSnapshot(bytes.NewReader(old), func(end datanode.Position, replace func() error) error {
		return r.install(end, 1, func() error {
			r.releaseLog()
			return replace()
		})
	}))
	if end := r.LogEnd().Seq; end != 10 {
		t.Errorf("the log ends at %d, but 10 was acknowledged", end)
	}
}

func TestClosedReplicaKeepsOnlyItsOwnLog(t *testing.T) {
	n := newLocalNode(t, countersProgram(1<<30))
	entries := increments(1, 40)
	for _, e := range entries {
		e.Value = make([]byte, 50<<10)
	}
	r := n.replica(1)
	n.follow(r, 0, 1, 40, entries...)
	n.must(r.applyCommitted(r.ctx, 40))
	n.must(r.backend.checkpoint())
	n.replica(2)
	n.restart()
	r = n.replica(1)
	n.must(n.replica(2).Close())
	n.follow(r, 40, 1, 41, increments(41, 41)...)
	r.giveUpLog()
	n.must(n.storage.shortenLog())
	if u := n.storage.logs.Usage(); u.Files > 1<<20 {
		t.Errorf("the log has %+v", u)
	}
}

func TestHeaderThatIsNotSavedFailsNoOtherReplica(t *testing.T) {
	n := newLocalNode(t, fileEngineProgram())
	good := n.replica(1)
	bad := n.replica(2)
	n.follow(good, 0, 1, 3, increments(1, 3)...)
	n.follow(bad, 0, 1, 3, increments(1, 3)...)
	n.must(os.Remove(bad.path(snapshotFile)))
	n.must(os.MkdirAll(filepath.Join(bad.path(snapshotFile), "in the way"), 0o750))
	n.storage.startSaves([]*replica{good, bad}, (*replica).releaseSaved)
	n.storage.budget.saves.Wait()
	if good.whyStuck() != nil || bad.whyStuck() == nil {
		t.Errorf("the errors are %v and %v", good.whyStuck(), bad.whyStuck())
	}
}

// wantWrites fails unless a table takes that many bytes of writes without a pause.
func (c *diskCluster) wantWrites(table string, total, valueBytes int) {
	c.t.Helper()
	for i := range total / valueBytes {
		ctx, cancel := context.WithTimeout(c.t.Context(), sharedlog.RoomTimeout)
		_, err := c.Write(ctx, table, fmt.Sprint(i%64), make([]byte, valueBytes))
		cancel()
		if err != nil {
			c.t.Fatalf("write %d: %v; the notices are %q", i, err, c.notices())
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// The follower of t is blocked, holds half of the limit, and has no room for its snapshot.
func TestLowerLimitLeavesRoomBesideAStuckLog(t *testing.T) {
	const diskBytes = 200 << 20
	for name, free := range map[string]uint64{"for a copy": diskBytes/20 + 256<<10, "for the disk": 256 << 10} {
		t.Run(name, func(t *testing.T) {
			simulateDisksOn(t, false, 1, func(t *testing.T, c *diskCluster) {
				c.growStates("t", 512<<10)
				_, followers := c.rolesOfFirstRegion()
				n := followers[0]
				s := c.service(n).storage
				s.startSaves(s.intact(), (*replica).releaseSaved)
				c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("other", 1, 3)))
				c.requireInSync("other", 3)
				setFree := func(free uint64) {
					c.disks.Store(n, func() datanode.DiskUsage {
						return datanode.DiskUsage{Total: diskBytes, Free: free, Used: diskBytes * 19 / 20}
					})
				}
				setFree(diskBytes/20 + 256<<10)
				n.faults.failOnce("Apply", errors.New("this build refuses"))
				c.writeBytes("t", testLogLimit/2)
				setFree(free)
				time.Sleep(2 * time.Minute)
				if stuck := s.budget.stuckBytes.Load(); stuck < testLogLimit/3 {
					t.Fatalf("only %d bytes are stuck", stuck)
				}
				c.wantWrites("other", 1000, 100)
			})
		})
	}
}

// After a crash, the follower doesn't know what is committed, and has no room for its snapshot.
func TestUnconfirmedLogLeavesRoomForOthers(t *testing.T) {
	suite.Simulation(t)
	const diskBytes = 200 << 20
	simulateDisks(t, 1, func(t *testing.T, c *diskCluster) {
		c.growStates("t", 512<<10)
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("other", 1, 3)))
		_, followers := c.rolesOfFirstRegion()
		n := followers[0]
		s := c.service(n).storage
		s.startSaves(s.intact(), (*replica).releaseSaved)
		time.Sleep(3 * time.Second)
		c.writeBytes("t", testLogLimit*7/16)
		c.kill(n)
		c.writeBytes("t", 2*testLogLimit)
		room := diskBytes/20 + 128<<10 + logSize(n)
		c.disks.Store(n, func() datanode.DiskUsage {
			return datanode.DiskUsage{Total: diskBytes, Free: uint64(room - logSize(n)), Used: diskBytes * 19 / 20}
		})
		c.start(n)
		time.Sleep(2 * time.Minute)
		c.requireInSync("other", 3)
		c.wantWrites("other", 1000, 100)
	})
}

func TestLowerSettingLeavesRoomBesideAStuckLog(t *testing.T) {
	simulateDisksOn(t, false, 1, func(t *testing.T, c *diskCluster) {
		n := c.createLoneTable()
		c.requireInSync("t", 3)
		c.wantWrites("lone", 1000*8, 8) // their frames are a fifth of the files
		c.kill(n)
		n.faults.set("Snapshot", func() error { return errors.New("can't save") })
		c.logLimit.Store(32 << 10)
		c.start(n)
		time.Sleep(2 * stuckPatience)
		c.wantWrites("t", 300, 100) // t can't save either, so it has only its share
	})
}

// restartWithoutLoneReplica restarts n, which can't open the last replica of the table lone.
func (c *diskCluster) restartWithoutLoneReplica(n *node) {
	n.stop()
	found, err := filepath.Glob(filepath.Join(n.dir, "region-1025-*", snapshotFile))
	c.must(err)
	c.must(os.WriteFile(found[0], []byte("damaged damaged damaged"), 0o600))
	c.start(n)
}

func TestReplicaThatCannotBeOpenedKeepsNoLogOfOthers(t *testing.T) {
	simulateDisksOn(t, false, 1, func(t *testing.T, c *diskCluster) {
		n := c.createLoneTable()
		c.wantLoneCount("2")
		for range 6 {
			c.restartWithoutLoneReplica(n)
			time.Sleep(10 * time.Second)
			c.writeBytes("t", testLogLimit*7/16)
		}
		if size := logSize(n); size > testLogLimit {
			t.Errorf("the log has %d bytes", size)
		}
	})
}

func TestLogOfAReplicaThatCannotBeOpenedComesOnTop(t *testing.T) {
	simulateDisksOn(t, false, 1, func(t *testing.T, c *diskCluster) {
		n := c.createLoneTable()
		for range 100 { // compaction leaves the gaps that t makes
			c.wantWrites("lone", 8<<10, 8<<10)
			c.wantWrites("t", 800, 800)
		}
		c.requireInSync("t", 3)
		c.logLimit.Store(testLogLimit / 64)
		c.restartWithoutLoneReplica(n)
		time.Sleep(time.Minute)
		c.wantWrites("t", 128<<10, 1<<10)
	})
}

func TestOnlyTheFollowerThatLagsMostIsGivenUp(t *testing.T) {
	suite.Simulation(t)
	simulateDisks(t, 1, func(t *testing.T, c *diskCluster) {
		c.start(c.newNode())
		c.start(c.newNode())
		time.Sleep(10 * time.Second)
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("five", 1, 5)))
		c.growStates("five", 256<<10)
		c.nodes[4].stop()
		c.writeBytes("five", testLogLimit*5/16)
		c.nodes[3].stop()
		time.Sleep(10 * time.Second)
		leads := func(n *node) bool { return c.service(n).node.State(c.firstRegion("five")).Leads() }
		leader := c.nodes[slices.IndexFunc(c.nodes[:3], leads)]
		for _, n := range c.nodes[:3] {
			if n != leader {
				c.leaveRoom(n, 2*testLogLimit*31/32) // the followers reach their limit a little earlier
			}
		}
		c.wantLogsWithinLimit(func() { c.writeBytes("five", testLogLimit*11/16) })
		leader.stop()
		time.Sleep(20 * time.Second)
		c.start(leader)
		for i, want := range map[int]int{3: 0, 4: 1} {
			c.start(c.nodes[i])
			time.Sleep(30 * time.Second)
			if got := c.metric(c.nodes[i], "snapshots_installed_total"); got != want {
				t.Errorf("node %d has got %d snapshots, want %d", i+1, got, want)
			}
		}
	})
}

func TestIdleFollowerMakesRoomForACopyInTime(t *testing.T) {
	suite.Simulation(t)
	const diskBytes, copyBytes = 400 << 20, 19 << 20
	simulateDisksOn(t, true, 1, func(t *testing.T, c *diskCluster) {
		c.logLimit.Store(32 << 20)
		for _, n := range c.nodes {
			n.stop()
			c.start(n)
			time.Sleep(20 * time.Second)
		}
		_, followers := c.rolesOfFirstRegion()
		followers[1].stop()
		c.writeBytes("t", 24<<20)
		time.Sleep(5 * time.Second)
		n := followers[0]
		room := diskBytes/20 + logSize(n)
		c.disks.Store(n, func() datanode.DiskUsage {
			return datanode.DiskUsage{Total: diskBytes, Free: uint64(room - logSize(n)), Used: diskBytes / 2}
		})
		s := c.service(n).storage
		s.awaitRoomForCopy(t.Context(), copyBytes)
		c.must(checkRoom(s.diskUsage(), copyBytes))
	})
}

func TestLogOfADamagedReplicaLeavesNoExtraRoomToOthers(t *testing.T) {
	n := newLocalNode(t, countersProgram(1<<30))
	entries := increments(1, 140)
	for _, e := range entries {
		e.Value = make([]byte, 50<<10)
	}
	damaged := n.replica(1)
	n.follow(damaged, 0, 1, 0, entries...)
	n.must(damaged.Close())
	intact := n.replica(2)
	n.follow(intact, 0, 1, 0, entries[:10]...)
	n.must(n.storage.shortenLog())
	if counted := n.storage.logs.Usage().Files - n.storage.budget.exempt.Load(); counted < intact.log.Bytes() {
		t.Errorf("%d bytes count towards the limit, but the intact log has %d", counted, intact.log.Bytes())
	}
}

// saveWithHangs saves all regions of n. The first checkpoints are slow, and the next ones hang
// until the test ends. It then creates the table other.
func (c *diskCluster) saveWithHangs(n *node, slow, hanging int64) (end func()) {
	c.wantWrites("t", 64, 1)
	time.Sleep(3 * time.Second)
	hang := make(chan struct{})
	var calls atomic.Int64
	n.faults.set("Snapshot", func() error {
		switch call := calls.Add(1); {
		case call <= slow:
			time.Sleep(20 * time.Second)
		case call <= slow+hanging:
			<-hang
		}
		return nil
	})
	s := c.service(n).storage
	s.startSaves(s.intact(), (*replica).releaseSaved)
	time.Sleep(time.Minute)
	c.must(c.CreateTable(c.t.Context(), frontend.KeyValueTable("other", 1, 3)))
	c.requireInSync("other", 3)
	return func() { close(hang) }
}

func TestHangingCheckpointsDelayNoOther(t *testing.T) {
	suite.Simulation(t)
	for name, slow := range map[string]int64{"alone": 0, "after slow ones": maxHangingSaves} {
		t.Run(name, func(t *testing.T) {
			simulateDisksOn(t, false, 32, func(_ *testing.T, c *diskCluster) {
				defer c.saveWithHangs(c.nodes[2], slow, checkpointWorkers)()
				c.wantWrites("other", 2*testLogLimit, 32<<10)
			})
		})
	}
}

func TestStatusNamesACheckpointThatKeepsOthersWaiting(t *testing.T) {
	simulateDisksOn(t, false, 32, func(t *testing.T, c *diskCluster) {
		defer c.saveWithHangs(c.nodes[2], 0, checkpointWorkers+maxHangingSaves)()
		for range 2 * testLogLimit / (32 << 10) {
			if _, err := c.Write(t.Context(), "other", "k", make([]byte, 32<<10)); err != nil {
				break
			}
		}
		c.awaitNotice("no room in the log of node 3", "in region 1024/", "has not returned")
	})
}

func TestSlowCheckpointsAreBounded(t *testing.T) {
	simulateDisksOn(t, false, 32, func(t *testing.T, c *diskCluster) {
		c.wantWrites("t", 64, 1)
		time.Sleep(3 * time.Second)
		n := c.nodes[2]
		var running atomic.Int64
		var most atomic.Uint64
		n.faults.set("Snapshot", func() error {
			raise(&most, uint64(running.Add(1)))
			defer running.Add(-1)
			time.Sleep(20 * time.Second)
			return nil
		})
		s := c.service(n).storage
		s.startSaves(s.intact(), (*replica).releaseSaved)
		time.Sleep(2 * time.Minute)
		n.faults.set("Snapshot", nil)
		if most.Load() != checkpointWorkers+maxHangingSaves {
			t.Errorf("%d checkpoints ran at once", most.Load())
		}
	})
}
