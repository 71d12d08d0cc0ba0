package replicated

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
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
	n.must(r.applyCommitted(40))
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
