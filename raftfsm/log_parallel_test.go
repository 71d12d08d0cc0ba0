package raftfsm

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// A metasrv leader and its followers write an entry at the same time. Raft counts the entry as
// written by the leader at once. But until the leader's own disk has the entry, nothing may depend
// on it. The entry may be lost with the leader if only one follower has it.
func TestLeaderWritesWhileItsFollowersDo(t *testing.T) {
	synctest.Test(t, leaderWritesWhileItsFollowersDo)
}

// logsOf makes the logs of a cluster faultyLogs.
func logsOf(logs *[3]*faultyLog) func(*cluster) {
	return func(c *cluster) {
		c.configure = func(i int, cfg *Config) {
			cfg.wrapLog = func(db logstore.DB) logstore.DB {
				logs[i] = &faultyLog{DB: db}
				return logs[i]
			}
		}
	}
}

func leaderWritesWhileItsFollowersDo(t *testing.T) {
	var logs [3]*faultyLog
	c := newCluster(t, 3, logsOf(&logs))
	at, leader := c.leader()
	c.awaitQuiet(leader)
	follower, away := (at+1)%3, (at+2)%3
	mustPut(t, leader, "before")
	c.net.Cut(c.servers[away].RaftAddr)
	writing := make(chan error)
	wait := func() error { return <-writing }
	logs[at].before.Store(&wait)
	responded := make(chan error, 1)
	go func() {
		_, err := put(context.Background(), leader, "during", "v")
		responded <- err
	}()
	time.Sleep(time.Second) // simulated; long enough for a follower to learn several times what is committed
	if index := leader.group.raft.CommitIndex(); leader.group.commitIndex() >= index {
		t.Errorf("entry %d is not committed by the follower while the metasrv leader writes it", index)
	}
	select {
	case err := <-responded:
		t.Errorf("the put was answered with %v while the metasrv leader wrote its entry", err)
		responded <- err
	default:
	}
	for _, i := range []int{at, follower} {
		view, err := c.nodes[i].ReadBarrier(within(t, time.Second))
		if err != nil || get(view, "before") != "v" || get(view, "during") != "<absent>" {
			t.Errorf("member %s has executed the entry, or can't read what was before it: %v", c.servers[i].ID, err)
		}
	}
	writing <- syscall.EIO
	if err := <-responded; !errors.Is(err, metasrv.ErrOutcomeUnknown) {
		t.Errorf("the put whose entry the metasrv leader has lost was answered with %v", err)
	}
	_ = leader.Close(context.Background())
	c.nodes[at] = nil
	c.stop(follower)
	c.net.Heal(c.servers[away].RaftAddr)
	c.start(at)
	_, leader = c.leader()
	mustPut(t, leader, "after")
	c.start(follower)
	eventually(t, "the follower has the log of the others", func() bool { return get(c.nodes[follower].View(), "after") == "v" })
	for _, n := range c.nodes {
		if value := get(n.View(), "during"); value != "<absent>" {
			t.Errorf("member %s has executed an entry that was lost", n.cfg.MemberID)
		}
	}
}

// A metasrv leader finds no space for an entry that the others have, although its disk seemed to
// have some. Clients learn at once that the outcome is unknown, and another member leads. The old
// leader follows it, even if the new leader truncates the entry.
func TestLeaderFindsNoSpaceForAnEntryOfOthers(t *testing.T) {
	for name, restartAsSingle := range map[string]bool{"others have it": false, "overruled": true} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { leaderFindsNoSpace(t, restartAsSingle) }) })
	}
}

func leaderFindsNoSpace(t *testing.T, restartAsSingle bool) {
	var logs [3]*faultyLog
	c := newCluster(t, 3, logsOf(&logs))
	at, leader := c.leader()
	c.awaitQuiet(leader)
	if restartAsSingle {
		c.net.Cut(c.servers[at].RaftAddr)
	}
	full := refuse
	logs[at].before.Store(&full)
	began := time.Now()
	if _, err := put(context.Background(), leader, "during", "v"); !errors.Is(err, metasrv.ErrOutcomeUnknown) || !strings.Contains(err.Error(), "is full") {
		t.Errorf("the answer is %v", err)
	}
	if took := time.Since(began); took > 100*time.Millisecond { // simulated
		t.Errorf("answered after %s", took)
	}
	eventually(t, "another member leads", func() bool { now, _ := c.leader(); return now != at })
	now, next := c.leader()
	mustPut(t, next, "after")
	c.net.Heal(c.servers[at].RaftAddr)
	time.Sleep(10 * time.Second)
	c.stop(3 - at - now)
	time.Sleep(10 * time.Second)
	if view, err := next.ReadBarrier(within(t, time.Second)); err != nil || get(view, "after") != "v" {
		t.Errorf("no reads with the member whose disk is full: %v", err)
	}
	logs[at].before.Store(nil)
	eventually(t, "the member has all entries", func() bool { return get(leader.View(), "after") == "v" })
	if value := get(leader.View(), "during"); (value == "v") == restartAsSingle {
		t.Errorf("during is %s", value)
	}
}

// Old log entries may occupy the space that a new entry needs. So the log is shortened while the
// entry waits.
func TestRefusedEntryGetsTheSpaceOfOlderOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logs [3]*faultyLog
		c := newCluster(t, 1, logsOf(&logs), func(c *cluster) {
			c.log = logstore.Retention{Trailing: 10, Threshold: 20, Interval: time.Hour}
		})
		_, leader := c.leader()
		c.awaitQuiet(leader)
		for i := range 60 {
			mustPut(t, leader, key(i))
		}
		full := refuse
		logs[0].heals.Store(true)
		logs[0].before.Store(&full)
		if _, err := put(context.Background(), leader, "during", "v"); !errors.Is(err, metasrv.ErrOutcomeUnknown) {
			t.Errorf("the answer is %v", err)
		}
		eventually(t, "it is written", func() bool { return get(leader.View(), "during") == "v" })
		eventually(t, "writes go on", func() bool {
			_, leader := c.leader()
			_, err := put(within(t, time.Minute), leader, "after", "v")
			return err == nil
		})
	})
}

// The disk of a metasrv leader refuses an entry while the leader hands over. The leader steps down
// even if nobody takes over. Otherwise its heartbeats would prevent an election, although it can't
// write.
func TestLeaderFindsNoSpaceWhileItHandsOver(t *testing.T) {
	for name, vain := range map[string]bool{"and does so": false, "in vain": true} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { handsOverWithoutSpace(t, vain) }) })
	}
}

func handsOverWithoutSpace(t *testing.T, vain bool) {
	var logs [3]*faultyLog
	c := newCluster(t, 3, logsOf(&logs))
	at, leader := c.leader()
	c.awaitQuiet(leader)
	to, away := c.servers[(at+1)%3], c.servers[(at+2)%3]
	mustPut(t, leader, "before")
	c.net.Cut(away.RaftAddr)
	writing := make(chan struct{})
	full := func() error {
		<-writing
		return refuse()
	}
	logs[at].before.Store(&full)
	leader.group.trans.BeforeTimeoutNow = sync.OnceFunc(func() {
		close(writing)
		time.Sleep(100 * time.Millisecond)
		if vain {
			c.net.Heal(away.RaftAddr)
			c.net.Cut(to.RaftAddr)
		}
	})
	responded := make(chan error, 1)
	go func() {
		_, err := put(context.Background(), leader, "during", "v")
		responded <- err
	}()
	time.Sleep(50 * time.Millisecond)
	_ = leader.group.raft.LeadershipTransferToServer(raft.ServerID(to.ID), raft.ServerAddress(to.RaftAddr)).Error()
	if err := <-responded; !errors.Is(err, metasrv.ErrOutcomeUnknown) {
		t.Errorf("the answer is %v", err)
	}
	time.Sleep(2 * transferPollInterval)
	if leader.group.raft.State() == raft.Leader {
		t.Error("it still leads")
	}
	time.Sleep(5 * time.Second)
	c.net.Heal(away.RaftAddr)
	c.net.Heal(to.RaftAddr)
	eventually(t, "another member leads", func() bool { now, _ := c.leader(); return now != at })
	logs[at].before.Store(nil)
}

// awaitQuiet waits until the members have published their addresses, and the cluster uses their
// latest version. From then on, only the test writes.
func (c *cluster) awaitQuiet(leader *Node) {
	c.t.Helper()
	eventually(c.t, "all members are known", func() bool {
		return leader.fsm.Applied.Position().Version == leader.cfg.CommandVersion && !slices.ContainsFunc(c.servers, func(s Server) bool { _, ok := leader.group.publishedRecord(s.ID); return !ok })
	})
}

// refuse returns the error of a write to a full disk.
func refuse() error { return &fs.PathError{Op: "write", Path: "raft.db", Err: syscall.ENOSPC} }
