package replicated

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// Reading the rows takes half a minute here, as for a large region.
func TestCopiesOfAnEngineDelayNoWrite(t *testing.T) {
	suite.Simulation(t)
	simulateWith(t, withLargeLog(onDisk), 1, func(t *testing.T, c *cluster) {
		c.count(3, nil)
		var scans atomic.Int32
		for _, n := range c.nodes {
			n.faults.set("Scan", func() error {
				scans.Add(1)
				time.Sleep(30 * time.Second)
				return nil
			})
		}
		_, followers := c.rolesOfFirstRegion()
		slowest := c.underLoad(2*time.Second, func() {
			c.replaceDisk(followers[0])
			c.awaitRepaired()
			c.await(c.Metasrv().SplitRegion(t.Context(), c.firstRegion("t")))
		})
		if got := c.count(1, nil); got != "4" || slowest >= time.Second || scans.Load() != 1+2*3 {
			t.Errorf("the count is %s, a write took %s, and the rows were read %d times", got, slowest, scans.Load())
		}
		time.Sleep(5 * time.Second)
		for _, n := range c.nodes {
			if saved, err := openFileEngine(filepath.Join(n.dir, engineDir), n); len(saved.Machines) != 2 {
				t.Errorf("node %d keeps the machines %v (%v)", n.id, saved.Machines, err)
			}
		}
	})
}

func TestLogOfAnEngineIsShortAndNotReplayed(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		c.count(40, make([]byte, 1000))
		time.Sleep(3 * time.Second)
		n := c.nodes[0]
		n.stop()
		c.start(n)
		c.wantOnEachNode("40")
		size, applied := c.metric(n, "log_size_bytes"), c.metric(n, "applied_entries_total")
		if size > 8<<10 || applied >= 7 { // the engine saves each seventh batch
			t.Errorf("the log has %d bytes, and %d entries were applied again", size, applied)
		}
	})
}

func TestEngineAheadOfItsCheckpointKnowsRetries(t *testing.T) {
	n := newLocalNode(t, fileEngineProgram())
	r := n.replica(1)
	n.follow(r, 0, 1, 1, increments(1, 3)...)
	n.must(r.backend.checkpoint())
	n.follow(r, 3, 1, 2)
	n.must(n.storage.engine.Sync())
	n.follow(r, 3, 1, 3)
	n.restart()
	r = n.replica(1)
	n.follow(r, 3, 1, 6, increments(1, 3)...)
	n.wantCounts(r, counters{"k": 3})
	for id, want := range map[string]string{"id-1": "1", "id-2": "", "id-3": "3"} {
		if got, err := r.resultOf([]byte(id)); string(got) != want || errors.Is(err, ErrResultLost) != (want == "") {
			t.Errorf("%s: %q, %v", id, got, err)
		}
	}
}

func TestFaultySnapshotLeavesTheState(t *testing.T) {
	for name, p := range map[string]program{"memory": countersProgram(1), "disk": fileEngineProgram()} {
		t.Run(name, func(t *testing.T) {
			n, snapshot := newLocalNode(t, p), &bytes.Buffer{}
			leader := newLocalNode(t, p).replica(2)
			follower := n.replica(2)
			n.follow(leader, 0, 1, 2, increments(1, 2)...)
			n.follow(follower, 0, 1, 1, increments(1, 1)...)
			_, err := leader.backend.writeSnapshot(snapshot)
			n.must(err)
			receive := func(data []byte) error {
				return follower.backend.readSnapshot(bytes.NewReader(data), func(end datanode.Position, replace func() error) error {
					return follower.install(end, 1, replace)
				})
			}
			for i := range snapshot.Len() {
				flipped := bytes.Clone(snapshot.Bytes())
				flipped[i] ^= 1
				if receive(flipped) == nil || receive(flipped[:i]) == nil {
					t.Fatalf("a snapshot that differs or ends at byte %d was installed", i)
				}
			}
			n.wantCounts(follower, counters{"k": 1})
			n.must(receive(snapshot.Bytes()))
			n.restart()
			n.wantCounts(n.replica(2), counters{"k": 2})
		})
	}
}

func TestFolderOfTheOtherKindIsRefused(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		n, result := c.nodes[0], make(chan error)
		n.stop()
		c.run = func(ctx context.Context, cfg Config) error {
			result <- onDisk(c)(ctx, cfg)
			return nil
		}
		c.start(n)
		if err := <-result; !errors.Is(err, errOtherKind) {
			t.Errorf("got %v", err)
		}
		c.run = inMemory(c)
		c.start(n)
		c.wantRebuilt(nil, "1")
	})
}

func TestHangingEngineIsNamedAndReplaced(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		leader, _ := c.rolesOfFirstRegion()
		hanging, release := context.WithCancel(t.Context())
		defer release()
		leader.faults.set("Batch", func() error {
			<-hanging.Done()
			return nil
		})
		if got := c.count(2, nil); got != "3" {
			t.Errorf("the count is %s", got)
		}
		c.awaitProblem("storage_hangs", fmt.Sprint("node ", leader.id))
	})
}

func TestFullDisksOfAllEnginesAreNoDamage(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		for _, n := range c.nodes {
			n.faults.set("Batch", func() error { return syscall.ENOSPC })
			time.AfterFunc(15*time.Second, func() { n.faults.set("Batch", nil) })
		}
		c.count(1, nil)
		c.wantOnEachNode("2")
		for _, n := range c.nodes {
			if c.metric(n, "snapshots_installed_total") > 0 {
				t.Errorf("node %d was rebuilt", n.id)
			}
		}
	})
}

func TestFailedSyncIsNotRepeated(t *testing.T) {
	n := newLocalNode(t, fileEngineProgram())
	r := n.replica(1)
	n.follow(r, 0, 1, 1, increments(1, 1)...)
	n.storage.engine.set.current().engine.(*fileEngine).node.faults.failOnce("Sync", syscall.EIO)
	for range 2 {
		if err := r.replaceLogByCheckpoint(); !errors.Is(err, syscall.EIO) || r.log.Start().Seq > 0 {
			t.Errorf("got %v, and the log starts after %v", err, r.log.Start())
		}
	}
}

func TestCopyThatRefusesAnAppliedWriteStartsAgain(t *testing.T) {
	n := newLocalNode(t, fileEngineProgram())
	target, source := n.replica(1), n.replica(2)
	fill := func() error { return target.Fill(t.Context(), []datanode.Replica{source}, hashKeys(t, 1)) }
	n.must(fill())
	n.follow(source, 0, 1, 1, increments(1, 1)...)
	n.storage.engine.set.current().engine.(*fileEngine).node.faults.failOnce("Apply", syscall.EIO)
	if fill() == nil {
		t.Error("the copy has succeeded without the write")
	}
	n.must(fill())
	n.wantCounts(target, counters{"k": 1})
}

func TestLastReplicaGoesOnAfterAnUnreadableRow(t *testing.T) {
	simulateWith(t, onDisk, 1, func(t *testing.T, c *cluster) {
		c.count(1, nil)
		c.nodes[1].stop()
		c.nodes[2].stop()
		c.nodes[0].faults.set("Scan", func() error { return syscall.EIO })
		c.replaceDisk(c.nodes[1])
		time.Sleep(10 * time.Second)
		if got := c.count(1, nil); got != "2" {
			t.Errorf("the count is %s", got)
		}
	})
}
