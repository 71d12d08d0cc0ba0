package replicated

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/copyqueue"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (c *diskCluster) service(n *node) *service {
	s, _ := c.services.Load(n)
	return s.(*service)
}

// fallBehind stops n, and has the other nodes give up the log that it then misses of tables.
func (c *diskCluster) fallBehind(n *node, tables ...string) {
	n.stop()
	for _, table := range tables {
		c.writeBytes(table, 2<<20)
	}
	time.Sleep(3 * time.Second)
	for _, other := range c.nodes {
		if other != n {
			storage := c.service(other).storage
			storage.startSaves(storage.intact(), (*replica).giveUpLog)
		}
	}
	time.Sleep(time.Second)
}

func (c *cluster) limitCopies(perNode uint32, bytesPerSecond uint64) {
	limits := &metasrvpb.SchedulerLimits{CopiesPerNode: &perNode, CopyBytesPerSecond: &bytesPerSecond}
	request := &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: limits}}
	_, err := c.Metasrv().Scheduler().ConfigureScheduler(c.t.Context(), request)
	c.must(err)
	time.Sleep(5 * time.Second)
}

func (c *cluster) requireInSync(table string, replicas uint32) {
	route, err := c.frontend.Routes().Fresh(c.t.Context(), frontend.TableName(table))
	c.must(err)
	change := &metasrvpb.TableChange{Change: &metasrvpb.TableChange_MinInSyncReplicas{MinInSyncReplicas: replicas}}
	_, err = c.frontend.Routes().ChangeTable(c.t.Context(), route, change)
	c.must(err)
}

// incoming returns the replicas of n that receive a snapshot.
func (c *diskCluster) incoming(n *node) (replicas []metasrv.ReplicaID) {
	_, running := c.service(n).copies.Copies()
	for _, copied := range running {
		if copied.Kind == copyqueue.Incoming {
			replicas = append(replicas, copied.Replica)
		}
	}
	return replicas
}

// The last regions wait for longer than metasrv lets a replica stall, and a fourth node is free.
func TestSnapshotsKeepTheLimitsOfTheOperator(t *testing.T) {
	suite.Simulation(t)
	const regions, perNode, stateBytes, rate = 8, 3, 1 << 20, 3 << 9
	simulateDisks(t, regions, func(t *testing.T, c *diskCluster) {
		c.growStates("t", stateBytes)
		c.limitCopies(perNode, rate)
		n := c.nodes[2]
		c.fallBehind(n, "t")
		c.start(n)
		c.start(c.newNode())
		began := time.Now()
		most := 0
		for c.metric(n, "snapshots_installed_total") < regions && time.Since(began) < time.Hour {
			time.Sleep(10 * time.Second)
			most = max(most, len(c.incoming(n)))
		}
		took := time.Since(began).Seconds()
		sent := c.sum("snapshot_sent_bytes_total")
		if speed := float64(sent) / took; most != perNode || speed > rate*1.05 || speed < rate*0.8 || sent > stateBytes*12/10 || c.migrations() > 0 {
			t.Errorf("%d bytes in %.0f s, %d snapshots at once, and %d migrations", sent, took, most, c.migrations())
		}
	})
}

// The last replica in the queue becomes the next one, once its region refuses writes.
func TestRegionThatRefusesWritesIsCopiedFirst(t *testing.T) {
	suite.Simulation(t)
	simulateDisks(t, 1, func(t *testing.T, c *diskCluster) {
		tables := []string{"a", "b", "c", "d"}
		for _, table := range tables {
			c.must(c.CreateTable(t.Context(), frontend.KeyValueTable(table, 1, 3)))
			c.growStates(table, 128<<10)
		}
		c.limitCopies(1, 8<<10) // a copy outlasts the heartbeat that brings the change of the table
		n := c.nodes[2]
		c.fallBehind(n, tables...)
		c.start(n)
		time.Sleep(3 * time.Second)
		waiting, _ := c.service(n).copies.Copies()
		if len(waiting) != len(tables)-1 {
			t.Fatalf("%d copies wait", len(waiting))
		}
		urgent := waiting[len(waiting)-1].Replica
		for _, table := range tables {
			if c.service(n).node.State(c.firstRegion(table)).ID == urgent {
				c.requireInSync(table, 3)
			}
		}
		var order []metasrv.ReplicaID
		sample(func() { order = slices.Compact(append(order, c.incoming(n)...)) }, c.awaitInSync)
		if i := slices.Index(order, urgent); i != 1 {
			t.Errorf("the urgent replica has place %d in %v", i, order)
		}
	})
}

func TestSnapshotWithoutRoomIsNotSent(t *testing.T) {
	suite.Simulation(t)
	const diskBytes, stateBytes = 100 << 20, 1 << 20
	simulateDisks(t, 1, func(t *testing.T, c *diskCluster) {
		c.growStates("t", stateBytes)
		n := c.nodes[2]
		c.fallBehind(n, "t")
		free := uint64(diskBytes/20 + stateBytes/2)
		c.disks.Store(n, func() datanode.DiskUsage {
			return datanode.DiskUsage{Total: diskBytes, Free: free, Used: diskBytes - free}
		})
		c.start(n)
		c.awaitNotice("region 1024/0 on node 3 needs a snapshot", "too little room", "metactl region migrate 1024/0 --from 3")
		time.Sleep(15 * time.Minute)
		if sent := c.sum("snapshot_sent_bytes_total"); sent > 0 || c.metric(n, "replicas") != 1 || strings.Contains(c.notices(), "remove-replica") {
			t.Errorf("%d bytes were sent, and the node has %d replicas: %s", sent, c.metric(n, "replicas"), c.notices())
		}
		c.disks.Delete(n)
		c.awaitInSync()
		time.Sleep(5 * time.Second)
		if notices := c.notices(); strings.Contains(notices, "snapshot") {
			t.Error(notices)
		}
	})
}

// fitOneCopy gives n a disk on which its only replica fits, but not twice.
func (c *diskCluster) fitOneCopy(n *node) {
	const diskBytes = 16 << 20
	state := c.service(n).storage.intact()[0].info.Dir
	c.disks.Store(n, func() datanode.DiskUsage {
		used := uint64(1 << 20)
		if datanode.CheckFileExists(state) == nil {
			used += 9 << 20
		}
		return datanode.DiskUsage{Total: diskBytes, Used: used, Free: diskBytes - used}
	})
}

func TestStaleReplicaMakesRoomOnlyBesideTwoCompleteOnes(t *testing.T) {
	suite.Simulation(t)
	simulateDisks(t, 1, func(t *testing.T, c *diskCluster) {
		c.growStates("t", 6<<20)
		n, other := c.nodes[2], c.nodes[1]
		c.fitOneCopy(n)
		stale := c.service(n).storage.intact()[0].info.Dir
		c.fallBehind(n, "t")
		other.stop()
		c.start(n)
		c.awaitNotice("too little room", "metactl region remove-replica 1024/0 --node 3")
		time.Sleep(5 * time.Minute)
		c.must(datanode.CheckFileExists(stale))
		c.start(other)
		time.Sleep(time.Minute)
		if datanode.CheckFileExists(stale) == nil || c.metric(n, "snapshots_installed_total") != 1 {
			t.Errorf("the stale replica is kept, or the node has got %d snapshots", c.metric(n, "snapshots_installed_total"))
		}
	})
}

func TestReplicaWithoutRoomIsMovedWithinAMinute(t *testing.T) {
	simulateDisksOn(t, true, 1, func(t *testing.T, c *diskCluster) {
		const diskBytes = 100 << 20
		c.growStates("t", 1<<20)
		n := c.nodes[2]
		c.fallBehind(n, "t")
		c.disks.Store(n, func() datanode.DiskUsage {
			return datanode.DiskUsage{Total: diskBytes, Free: diskBytes / 20, Used: diskBytes / 20 * 19}
		})
		c.start(n)
		spare := c.newNode()
		c.start(spare)
		time.Sleep(time.Minute)
		if c.outOfSync() > 0 || c.metric(spare, "replicas") != 1 {
			t.Errorf("the replica has not moved: %s", c.notices())
		}
	})
}

func TestRetriesOfSnapshotsPauseForTheWholeNode(t *testing.T) {
	suite.Simulation(t)
	const regions, loadTime, watched = 16, 10 * time.Second, 10 * time.Minute
	simulateDisksOn(t, true, regions, func(t *testing.T, c *diskCluster) {
		n := c.nodes[2]
		c.fallBehind(n, "t")
		var attempts atomic.Int64
		n.faults.set("Load", func() error {
			attempts.Add(1)
			time.Sleep(loadTime)
			return errors.New("this release can't load")
		})
		c.start(n)
		c.awaitNotice("on node 3 needs a snapshot", "this release can't load")
		time.Sleep(2 * time.Minute) // each has had its first attempt
		before := attempts.Load()
		time.Sleep(watched)
		if busy := time.Duration(attempts.Load()-before) * loadTime; busy == 0 || busy > 2*watched/4 {
			t.Errorf("the retries have taken %s of %s", busy, watched)
		}
		n.faults.set("Load", nil)
		c.awaitInSync()
	})
}

func TestStatusNamesAFollowerThatTheLogOverruns(t *testing.T) {
	suite.Simulation(t)
	simulateDisks(t, 1, func(t *testing.T, c *diskCluster) {
		c.growStates("t", 128<<10)
		c.limitCopies(2, 8<<10)
		n := c.nodes[2]
		c.fallBehind(n, "t")
		c.start(n)
		for began := time.Now(); !strings.Contains(c.notices(), "MaxLogBytes"); time.Sleep(5 * time.Second) {
			if time.Since(began) > 5*time.Minute {
				t.Fatalf("no notice after %d snapshots", c.metric(n, "snapshots_installed_total"))
			}
			c.writeBytes("t", testLogLimit/2)
		}
		c.awaitInSync()
	})
}

func TestReplicasBehindAHangingLoadAreMoved(t *testing.T) {
	suite.Simulation(t)
	simulateDisksOn(t, true, 3, func(t *testing.T, c *diskCluster) {
		n := c.nodes[2]
		c.fallBehind(n, "t")
		hang := make(chan struct{})
		defer close(hang)
		n.faults.set("Load", func() error {
			<-hang
			return nil
		})
		c.start(n)
		free := c.newNode()
		c.start(free)
		c.awaitNotice("on node 3 needs a snapshot", "hangs")
		// The test ends before the old replicas are dropped, which waits for Load.
		testwait.Poller{Timeout: 15 * time.Minute, Interval: 100 * time.Millisecond}.Until(t, "a replica is moved", func() bool {
			entries, _ := filepath.Glob(filepath.Join(free.dir, "region-*"))
			return len(entries) > 0
		})
	})
}

func TestLogGivesWayToASnapshot(t *testing.T) {
	const diskBytes, stateBytes = 200 << 20, 512 << 10
	simulateDisks(t, 1, func(t *testing.T, c *diskCluster) {
		c.growStates("t", stateBytes)
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("other", 1, 3)))
		n := c.nodes[2]
		c.fallBehind(n, "t")
		c.disks.Store(n, func() datanode.DiskUsage {
			return datanode.DiskUsage{Total: diskBytes, Free: diskBytes / 20, Used: diskBytes}
		})
		c.start(n)
		time.Sleep(10 * time.Second)
		c.nodes[1].stop()
		c.writeBytes("other", testLogLimit*3/4)
		c.disks.Store(n, func() datanode.DiskUsage {
			return datanode.DiskUsage{Total: diskBytes, Free: uint64(diskBytes/20 + testLogLimit*7/8 - logSize(n)), Used: diskBytes}
		})
		time.Sleep(30 * time.Second)
		if got := c.metric(n, "snapshots_installed_total"); got != 1 {
			t.Errorf("the node has got %d snapshots, and its log has %d bytes", got, logSize(n))
		}
	})
}

func TestLeaderThatCannotReadItsRowsPausesItsSnapshots(t *testing.T) {
	simulateDisksOn(t, true, 1, func(t *testing.T, c *diskCluster) {
		c.growStates("t", 1<<20)
		c.requireInSync("t", 1)
		c.nodes[1].stop()
		c.fallBehind(c.nodes[2], "t")
		var scans atomic.Int64
		c.nodes[0].faults.set("Scan", func() error {
			scans.Add(1)
			return errors.New("bad block")
		})
		c.start(c.nodes[2])
		time.Sleep(2 * time.Minute)
		if scans.Load() > 10 {
			t.Errorf("%d snapshots have begun in two minutes", scans.Load())
		}
		c.awaitNotice("the leader of region 1024/0 on node 1 can't read its rows", "bad block")
		c.nodes[0].faults.set("Scan", nil)
		time.Sleep(2 * time.Minute)
		if text := c.notices(); strings.Contains(text, "bad block") || c.metric(c.nodes[2], "snapshots_installed_total") != 1 {
			t.Errorf("the follower has not caught up, or the notice stays: %q", text)
		}
	})
}

func TestLeaderWhoseScanHangsIsNamed(t *testing.T) {
	simulateDisksOn(t, true, 1, func(t *testing.T, c *diskCluster) {
		c.growStates("t", 256<<10)
		leader, followers := c.rolesOfFirstRegion()
		c.fallBehind(followers[0], "t")
		defer hangOnce(leader, "Scan")()
		c.start(followers[0])
		c.awaitNotice("can't read its rows", errReadHangs.Error())
	})
}
