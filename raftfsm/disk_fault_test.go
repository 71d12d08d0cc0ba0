package raftfsm

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// logDisk is the disk of a member's log. Its method call is for Config.LogDisk.
type logDisk struct {
	// full makes the disk refuse all writes, but not the removal of entries.
	full atomic.Bool
	// read is how many nanoseconds each read of an entry takes.
	read atomic.Int64
	// write is how many nanoseconds each write of commands takes.
	write atomic.Int64
}

func (d *logDisk) call(call logstore.Call, do func() error) error {
	switch {
	case call.Kind == logstore.ReadEntry:
		time.Sleep(time.Duration(d.read.Load()))
	case call.Kind != logstore.DropEntries && d.full.Load():
		return refuse()
	case call.Kind == logstore.WriteCommand:
		time.Sleep(time.Duration(d.write.Load()))
	}
	return do()
}

// faultyLog is a log whose writes fail or hang if a test wants that.
type faultyLog struct {
	logstore.DB
	writes atomic.Int32
	before atomic.Pointer[func() error]
	// heals means that writes succeed again once entries were dropped.
	heals atomic.Bool
}

func (f *faultyLog) DeleteRange(first, last uint64) error {
	err := f.DB.DeleteRange(first, last)
	if err == nil && f.heals.Load() {
		f.before.Store(nil)
	}
	return err
}

func (f *faultyLog) StoreLogs(logs []*raft.Log) error {
	f.writes.Add(1)
	if before := f.before.Load(); before != nil {
		if err := (*before)(); err != nil {
			return err
		}
	}
	return f.DB.StoreLogs(logs)
}

// faultyTimeout is the time after which a disk counts as hanging.
const faultyTimeout = 2 * time.Second

// faultyCluster returns a cluster whose logs are faultyLogs.
func faultyCluster(t *testing.T, size int) (*cluster, []*faultyLog) {
	logs := make([]*faultyLog, size)
	return newCluster(t, size, func(c *cluster) {
		c.timing.DiskTimeout = faultyTimeout
		c.configure = func(i int, cfg *Config) {
			cfg.wrapLog = func(db logstore.DB) logstore.DB {
				logs[i] = &faultyLog{DB: db}
				return logs[i]
			}
		}
	}), logs
}

// A failed sync of the log stops the member at once, without another attempt. The other members
// have the acknowledged writes.
func TestFailedSyncEndsTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, logs := faultyCluster(t, 3)
		at, leader := c.leader()
		mustPut(t, leader, "before")
		fail := func() error { return syscall.EIO }
		logs[at].before.Store(&fail)
		writes := logs[at].writes.Load()
		if _, err := put(within(t, time.Minute), leader, "during", "v"); !errors.Is(err, metasrv.ErrOutcomeUnknown) {
			t.Errorf("a write was acknowledged whose sync had failed (error: %v)", err)
		}
		<-leader.Done()
		if err := leader.Err(); !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), "raft.db") {
			t.Errorf("the member ended with %v; want the error of the file", err)
		}
		if tries := logs[at].writes.Load() - writes; tries != 1 {
			t.Errorf("%d writes were tried, want 1", tries)
		}
		_ = leader.Close(context.Background())
		c.nodes[at] = nil
		_, next := c.leader()
		if view, err := next.Barrier(within(t, time.Minute)); err != nil || get(view, "before") != "v" {
			t.Errorf("the next metasrv leader: %v", err)
		}
	})
}

// hashicorp/raft#503: a metasrv leader whose disk hangs ends. The others can elect a new leader
// although the disk still hangs.
func TestHangingDiskEndsTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, logs := faultyCluster(t, 3)
		at, leader := c.leader()
		mustPut(t, leader, "before")
		hanging := make(chan struct{})
		hang := func() error { <-hanging; return nil }
		logs[at].before.Store(&hang)
		if _, err := put(within(t, 10*time.Second), leader, "during", "v"); !errors.Is(err, metasrv.ErrOutcomeUnknown) {
			t.Errorf("a write was acknowledged that is not on the disk of the metasrv leader (error: %v)", err)
		}
		<-leader.Done()
		if err := leader.Err(); !strings.Contains(err.Error(), "raft.db has not returned for "+faultyTimeout.String()+": the disk hangs") {
			t.Errorf("the member ended with %v", err)
		}
		c.nodes[at] = nil
		_, next := c.leader() // while the disk of the old metasrv leader still hangs
		mustPut(t, next, "after")
		if err := leader.Close(within(t, time.Minute)); err == nil || !strings.Contains(err.Error(), "not returned") {
			t.Errorf("closed with %v while a call hangs", err)
		}
		close(hanging)
		awaitClosedFiles(t, leader)
	})
}

// awaitClosedFiles waits for the work that remains after the Close of a member whose disk hung.
func awaitClosedFiles(t *testing.T, n *Node) {
	t.Helper()
	n.life.wg.Wait()
	eventually(t, "the files are closed at last", func() bool {
		file, err := checkpoint.Open(checkpoint.Path(n.cfg.DataDir))
		return err == nil && file.Close() == nil
	})
}

// A member can close although its disk hangs, even if the disk already hangs when Close is called.
func TestHangingDiskDoesNotHoldClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, logs := faultyCluster(t, 3)
		at, leader := c.leader()
		follower := (at + 1) % 3
		hangs, hanging := make(chan struct{}), make(chan struct{})
		began := sync.OnceFunc(func() { close(hangs) })
		hang := func() error { began(); <-hanging; return nil }
		logs[follower].before.Store(&hang)
		mustPut(t, leader, "during")
		<-hangs
		n := c.nodes[follower]
		c.nodes[follower] = nil
		closed := make(chan error, 1)
		go func() { closed <- n.Close(context.Background()) }()
		select {
		case err := <-closed:
			if err == nil || !strings.Contains(err.Error(), "not returned") {
				t.Errorf("closed with %v while a call hangs", err)
			}
		case <-time.After(10 * faultyTimeout):
			t.Error("it is not closed while a call hangs")
		}
		close(hanging)
		awaitClosedFiles(t, n)
	})
}
