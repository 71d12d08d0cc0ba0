package raftfsm

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
)

// A member without space for a snapshot keeps its state and goes on. It gets the snapshot when
// there is space.
func TestInstallOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, behind := clusterWithLaggingMember(t)
		value := strings.Repeat("x", 64<<10)
		for i := range 100 {
			if _, err := put(t.Context(), leader, "large"+key(i), value); err != nil {
				t.Fatal(err)
			}
		}
		folder := filepath.Join(disktest.MountSmallDisk(t, 64<<20), "member")
		if err := os.CopyFS(folder, os.DirFS(c.folder(behind))); err != nil {
			t.Fatal(err)
		}
		empty := disktest.FillDisk(t, filepath.Dir(folder), 3<<20)
		c.configure = func(i int, cfg *Config) {
			if i == behind {
				cfg.DataDir = folder
			}
		}
		n := c.start(behind)
		defer c.stop(behind) // before its disk is unmounted
		asBefore := func() bool { return get(n.View(), key(4)) == "v" && get(n.View(), key(199)) == "<absent>" }
		eventually(t, "the disk is full", func() bool { return n.Status().DiskFull != nil })
		eventually(t, "what was received is dropped", func() bool {
			_, err := os.Stat(filepath.Join(folder, "install.db"))
			return os.IsNotExist(err)
		})
		if err := n.Err(); err != nil {
			t.Fatalf("the member ended: %v", err)
		}
		if !asBefore() {
			t.Error("its state has changed")
		}
		c.stop(behind)
		n = c.start(behind)
		if eventually(t, "it replays its log", asBefore); n.Status().DiskFull == nil {
			eventually(t, "the disk is full again", func() bool { return n.Status().DiskFull != nil })
		}
		empty()
		eventually(t, "the member gets the snapshot", func() bool { return get(n.View(), "large"+key(99)) == value })
	})
}

// forceSnapshotInstall cuts off a running follower until the follower needs a snapshot. Then it
// calls f and reconnects the follower.
func forceSnapshotInstall(t *testing.T, f func(c *cluster, at int)) *Node {
	t.Helper()
	c, leader, behind := clusterWithLaggingMember(t)
	n := c.start(behind)
	eventually(t, "it has caught up", func() bool {
		return get(n.View(), key(199)) == "v" && leader.storage.store.Pins().MaxDroppableIndex() == math.MaxUint64
	})
	c.net.Cut(c.servers[behind].RaftAddr)
	at := n.Status().AppliedIndex
	eventually(t, "the log is shortened", func() bool {
		mustPut(t, leader, "more")
		first, err := leader.storage.store.FirstIndex()
		return err == nil && first > at+10
	})
	f(c, behind)
	c.net.Heal(c.servers[behind].RaftAddr)
	return n
}

// If a snapshot can't durably replace the checkpoint, the member stops, because it is unknown which
// of the two is in place.
func TestFailedSwapEndsTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := forceSnapshotInstall(t, func(c *cluster, at int) {
			checkpointPath := filepath.Join(c.folder(at), "state.db")
			if err := os.Remove(checkpointPath); err != nil {
				t.Fatal(err)
			}
			if err := os.MkdirAll(filepath.Join(checkpointPath, "in the way"), 0o700); err != nil {
				t.Fatal(err)
			}
		})
		eventually(t, "the member ends", func() bool { return n.Err() != nil })
		if err := n.Err(); !strings.Contains(err.Error(), "install snapshot") {
			t.Errorf("it ended with %v", err)
		}
	})
}

// A member stops if its disk hangs while it receives a snapshot, as it does for its log. It could
// not even vote.
func TestHangingDiskEndsAnInstall(t *testing.T) {
	for _, call := range []string{"a write to", "the install of"} {
		t.Run(call, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { hangingInstall(t, call) })
		})
	}
}

func hangingInstall(t *testing.T, call string) {
	c, _, behind := clusterWithLaggingMember(t)
	hanging := make(chan struct{})
	c.configure = func(i int, cfg *Config) {
		if i == behind {
			cfg.Timing.DiskTimeout = faultyTimeout
			cfg.beforeInstallCall = func(what string) {
				if strings.HasPrefix(what, call) {
					<-hanging
				}
			}
		}
	}
	n := c.start(behind)
	select {
	case <-n.Done():
	case <-time.After(time.Minute):
		t.Error("it waits for its disk without end")
	}
	if err := n.Err(); err == nil || !strings.Contains(err.Error(), "install.db has not returned for ") {
		t.Errorf("ended with %v", err)
	}
	close(hanging)
	_ = n.Close(t.Context())
	c.nodes[behind] = nil
}
