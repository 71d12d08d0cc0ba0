package raftfsm

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// A follower under load refuses appends again and again. It catches up as soon as it accepts them.
func TestFollowerThatRefusedAppendsCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, logs := faultyCluster(t, 3)
		at, leader := c.leader()
		other := (at + 1) % 3
		var refused atomic.Int32
		random := disktest.NewRand(t) // a follower writes its log from one goroutine
		refuse := func() error {
			if random.IntN(2) == 0 && refused.Add(1) <= 40 {
				return &fs.PathError{Op: "write", Path: "raft.db", Err: syscall.ENOSPC}
			}
			return nil
		}
		logs[other].before.Store(&refuse)
		for i := range 300 {
			if _, err := put(within(t, time.Minute), leader, key(i), "v"); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, "the follower catches up", func() bool { return get(c.nodes[other].View(), key(299)) == "v" })
		if refused.Load() == 0 {
			t.Error("nothing was refused")
		}
	})
}

// clusterWithLaggingMember returns a cluster in which one member is stopped. That member, behind,
// needs a snapshot when it starts.
func clusterWithLaggingMember(t *testing.T, options ...func(*cluster)) (c *cluster, leader *Node, behind int) {
	t.Helper()
	c = newCluster(t, 3, append(options, func(c *cluster) {
		c.log = logstore.Retention{Trailing: 10, Threshold: 20, Interval: 20 * time.Millisecond}
	})...)
	at, leader := c.leader()
	for i := range 5 {
		mustPut(t, leader, key(i))
	}
	behind = (at + 1) % 3
	eventually(t, "the follower has the first entries", func() bool { return get(c.nodes[behind].View(), key(4)) == "v" })
	c.stop(behind)
	for i := range 200 {
		mustPut(t, leader, key(i))
	}
	eventually(t, "the log is shortened", func() bool {
		first, err := leader.storage.store.FirstIndex()
		return err == nil && first > 100
	})
	return c, leader, behind
}

// hashicorp/raft#697: the install of a snapshot empties the log, so no old entries remain before a
// gap.
func TestInstallLeavesNoGapInTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, behind := clusterWithLaggingMember(t)
		n := c.start(behind)
		mustPut(t, leader, "after")
		eventually(t, "the member catches up", func() bool { return get(n.View(), "after") == "v" })
		eventually(t, "the member follows the log", func() bool {
			mustPut(t, leader, "more")
			if err := n.Err(); err != nil {
				t.Fatal(err)
			}
			first, err := n.storage.store.FirstIndex()
			return err == nil && first > 0
		})
		eventually(t, "the log has no gap", func() bool { return hasNoGaps(t, n.storage.store) })
	})
}

// hasNoGaps reports whether the log has all entries between the first and the last. It returns
// false if the log was shortened during the check.
func hasNoGaps(t *testing.T, store *logstore.Store) bool {
	t.Helper()
	bounds := func() (first, last uint64) {
		first, err := store.FirstIndex()
		if err != nil {
			t.Fatal(err)
		}
		if last, err = store.LastIndex(); err != nil {
			t.Fatal(err)
		}
		return first, last
	}
	first, last := bounds()
	for i := first; i <= last; i++ {
		err := store.GetLog(i, &raft.Log{})
		if err == nil {
			continue
		}
		if now, _ := bounds(); now > i {
			return false
		}
		t.Fatalf("entry %d of %d to %d: %v", i, first, last, err)
	}
	return true
}

// hashicorp/raft#697: raft still uses the old end of a log that was emptied. So a member stops if
// its log goes on after the installed snapshot, with entries that no other member has. A restart
// solves the problem.
func TestInstallBeforeTheEndOfTheLogEndsTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(c *cluster) {
			c.log = logstore.Retention{Trailing: 10, Threshold: 20, Interval: 20 * time.Millisecond}
		})
		at, leader := c.leader()
		mustPut(t, leader, "before")
		c.stop(at)
		store := openLogIn(t, c.folder(at))
		last, err := store.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		var entry raft.Log
		if err := store.GetLog(last, &entry); err != nil {
			t.Fatal(err)
		}
		for i := range uint64(1000) {
			if err := store.StoreLog(&raft.Log{Index: last + 1 + i, Term: entry.Term, Type: raft.LogNoop}); err != nil {
				t.Fatal(err)
			}
		}
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		_, leader = c.leader()
		for i := range 200 {
			mustPut(t, leader, key(i))
		}
		eventually(t, "the log is shortened", func() bool {
			first, err := leader.storage.store.FirstIndex()
			return err == nil && first > 100
		})
		// The next metasrv leader compares the logs again.
		if _, err := leader.TransferLeadership(within(t, time.Minute), ""); err != nil {
			t.Fatal(err)
		}
		_, leader = c.leader()
		n := c.start(at)
		select {
		case <-n.Done():
		case <-time.After(30 * time.Second):
			t.Fatal("installs go on without end")
		}
		if err := n.Err(); !strings.Contains(err.Error(), "Start it again") || n.fsm.SnapshotInstallCount() != 1 {
			t.Errorf("ended after %d installs with %v", n.fsm.SnapshotInstallCount(), err)
		}
		_ = n.Close(context.Background())
		n = c.start(at)
		mustPut(t, leader, "after")
		eventually(t, "the restarted member catches up", func() bool { return get(n.View(), "after") == "v" })
	})
}

// If the target of a transfer is paused, the metasrv leader keeps working.
func TestTransferToAPausedMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		mustPut(t, leader, "before")
		to := c.servers[(at+1)%3]
		leader.group.trans.BeforeTimeoutNow = func() { c.net.Hold(leader.cfg.RaftAddr, to.RaftAddr) }
		future := leader.group.raft.LeadershipTransferToServer(raft.ServerID(to.ID), raft.ServerAddress(to.RaftAddr))
		if err := future.Error(); err == nil {
			t.Error("the leadership was handed over to a member that does not answer")
		}
		eventually(t, "writes go on", func() bool {
			_, leader := c.leader()
			_, err := put(within(t, time.Second), leader, "after", "v")
			return err == nil
		})
		if err := leader.Err(); err != nil {
			t.Errorf("the metasrv leader ended: %v", err)
		}
		began := time.Now()
		c.stop(at)
		if took := time.Since(began); took > 5*time.Second { // simulated
			t.Errorf("it took %s to stop", took)
		}
		c.net.Release(leader.cfg.RaftAddr, to.RaftAddr)
	})
}

// If raft itself starts the transfer and the target never responds, the metasrv leader ends.
func TestTransferToASilentMemberEndsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		mustPut(t, leader, "before")
		silent := make(chan struct{})
		other := c.nodes[(at+1)%3]
		leader.group.trans.BeforeTimeoutNow = func() { <-silent }
		future := leader.group.raft.LeadershipTransferToServer(raft.ServerID(other.cfg.MemberID), raft.ServerAddress(other.cfg.RaftAddr))
		for leader.Err() == nil {
			if _, err := put(within(t, time.Second), leader, "during", "v"); err == nil {
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
		close(silent)
		_ = future.Error()
		if err := leader.Err(); err == nil || !strings.Contains(err.Error(), "transfer of the metasrv leadership") {
			t.Errorf("the metasrv leader goes on with %v", err)
		}
		_ = leader.Close(context.Background())
		c.nodes[at] = nil
		c.leader()
	})
}

// The duties of a term begin only after the duties of the previous term have ended, even if the
// member is elected again at once.
func TestDutiesOfTermsDoNotOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		var running, maxEntries, terms atomic.Int32
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				if i != 0 {
					return
				}
				cfg.Duties = func(ctx context.Context, _ Leadership) error {
					terms.Add(1)
					maxEntries.Store(max(maxEntries.Load(), running.Add(1)))
					<-ctx.Done()
					<-release // a duty that takes long to end
					running.Add(-1)
					return nil
				}
			}
		})
		first := c.nodes[0]
		lead := func(n *Node) {
			eventually(t, "the leadership is handed over", func() bool {
				for _, from := range c.nodes {
					if from != n && from.group.raft.State() == raft.Leader {
						_ = from.group.raft.LeadershipTransferToServer(raft.ServerID(n.cfg.MemberID), raft.ServerAddress(n.cfg.RaftAddr)).Error()
					}
				}
				return n.group.raft.State() == raft.Leader
			})
		}
		c.leader()
		lead(first)
		eventually(t, "the duties of the first term run", func() bool { return running.Load() == 1 })
		lead(c.nodes[1])
		lead(first)
		time.Sleep(10 * time.Second)
		if terms.Load() != 1 {
			t.Error("the duties of the next term began while those of the last one ran")
		}
		close(release)
		eventually(t, "the duties of the next term run", func() bool { return terms.Load() > 1 })
		if maxEntries.Load() != 1 {
			t.Errorf("the duties of %d terms ran at once", maxEntries.Load())
		}
	})
}

// The error of raft shows whether a command may have been executed.
func TestProposeErrors(t *testing.T) {
	for err, want := range map[error]error{
		raft.ErrNotLeader:                    metasrv.ErrNotLeader,
		raft.ErrLeadershipTransferInProgress: metasrv.ErrNotLeader,
		raft.ErrEnqueueTimeout:               metasrv.ErrOverloaded,
		metasrv.ErrDiskFull:                  metasrv.ErrDiskFull,
		raft.ErrLeadershipLost:               metasrv.ErrOutcomeUnknown,
		raft.ErrRaftShutdown:                 metasrv.ErrOutcomeUnknown,
		raft.ErrAbortedByRestore:             metasrv.ErrOutcomeUnknown,
		syscall.EIO:                          metasrv.ErrOutcomeUnknown,
	} {
		if got := translateRaftError(err); !errors.Is(got, want) {
			t.Errorf("%v is %v, want %v", err, got, want)
		}
	}
}

// openLogIn opens the bbolt log of a data folder.
func openLogIn(t *testing.T, dir string) *logstore.Store {
	t.Helper()
	log, err := logstore.Open(dir, logstore.Config{Kind: logstore.Bolt, Fail: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	return log
}
