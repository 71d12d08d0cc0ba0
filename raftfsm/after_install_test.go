package raftfsm

import (
	"bytes"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// inFlightSnapshot is a snapshot that a metasrv leader has sent. It may arrive at any time.
type inFlightSnapshot struct {
	req  raft.InstallSnapshotRequest
	data []byte
}

func sentSnapshot(t *testing.T, leader *Node) inFlightSnapshot {
	t.Helper()
	meta, r, err := leader.fsm.Snapshots().Open("image")
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return inFlightSnapshot{data: data, req: raft.InstallSnapshotRequest{
		RPCHeader:       raft.RPCHeader{ProtocolVersion: raftProtocolVersion, ID: []byte(leader.cfg.MemberID), Addr: []byte(leader.cfg.RaftAddr)},
		SnapshotVersion: meta.Version, Term: leader.group.raft.CurrentTerm(), LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Size: meta.Size, Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	}}
}

func (s inFlightSnapshot) arrive(from *Node, to Server) error {
	return from.group.trans.NetworkTransport.InstallSnapshot(raft.ServerID(to.ID), peernet.Target(raft.ServerID(to.ID), raft.ServerAddress(to.RaftAddr)), &s.req,
		&raft.InstallSnapshotResponse{}, bytes.NewReader(s.data))
}

// A snapshot that arrives late must not drop the entries that its receiver has acknowledged since.
func TestLateSnapshotDropsNoAcknowledgedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		mustPut(t, leader, "before")
		c.awaitQuiet(leader)
		time.Sleep(time.Second)
		member, away := (at+1)%3, (at+2)%3
		late := sentSnapshot(t, leader)
		c.net.Cut(c.servers[away].RaftAddr)
		mustPut(t, leader, "acknowledged")
		if err := late.arrive(leader, c.servers[member]); err != nil {
			t.Log(err)
		}
		// The metasrv leader is lost, and this member restarts.
		c.net.Cut(c.servers[at].RaftAddr)
		c.stop(member)
		c.stop(at)
		c.net.Heal(c.servers[away].RaftAddr)
		c.start(member)
		_, next := c.leader()
		if value := get(next.View(), "acknowledged"); value != "v" {
			t.Errorf("an acknowledged write is lost: %s", value)
		}
		c.net.Heal(c.servers[at].RaftAddr)
		c.start(at)
	})
}

// After an install, a member continues from the log, even if its first writes fail or its responses
// are lost.
func TestMemberGoesOnAfterAnInstall(t *testing.T) {
	for _, store := range []logstore.Kind{logstore.Bolt, logstore.WAL} {
		for name, lost := range map[string]bool{"its disk is full": false, "the answer is lost": true} {
			t.Run(string(store)+" "+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { goesOnAfterInstall(t, store, lost) })
			})
		}
	}
}

func goesOnAfterInstall(t *testing.T, store logstore.Kind, lost bool) {
	c, leader, behind := clusterWithLaggingMember(t, func(c *cluster) {
		c.configure = func(_ int, cfg *Config) { cfg.LogStore, cfg.wal.SegmentBytes = store, shortSegment }
	})
	var log *faultyLog
	var refused atomic.Int32
	addr := c.servers[behind].RaftAddr
	fault := func() error {
		n := c.running()[behind]
		if n == nil || n.fsm.SnapshotInstallCount() == 0 || refused.Add(1) > 3 {
			return nil
		}
		if lost {
			c.net.Cut(addr)
			time.AfterFunc(100*time.Millisecond, func() { c.net.Heal(addr) })
			return nil
		}
		return refuse()
	}
	c.configure = func(_ int, cfg *Config) {
		cfg.LogStore, cfg.wal.SegmentBytes = store, shortSegment
		cfg.wrapLog = func(db logstore.DB) logstore.DB {
			log = &faultyLog{DB: db}
			log.before.Store(&fault)
			return log
		}
	}
	n := c.start(behind)
	eventually(t, "the member has installed a snapshot", func() bool { return n.fsm.SnapshotInstallCount() > 0 })
	mustPut(t, leader, "after")
	eventually(t, "the member follows", func() bool { return n.Err() != nil || get(n.View(), "after") == "v" })
	time.Sleep(10 * time.Second)
	mustPut(t, leader, "later")
	eventually(t, "the member goes on to follow", func() bool { return n.Err() != nil || get(n.View(), "later") == "v" })
	if err := n.Err(); err != nil {
		t.Errorf("the member has ended: %v", err)
	}
	if refused.Load() == 0 {
		t.Error("no fault was injected")
	}
	if installs := n.fsm.SnapshotInstallCount(); installs > 1 {
		t.Errorf("the member has installed %d snapshots", installs)
	}
}

// A slow disk needs 6 s for each call, which is less than the limit for a hanging disk. Its member
// installs a snapshot once and then continues from the log, even during writes.
func TestSlowInstallIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, behind := clusterWithLaggingMember(t)
		c.configure = func(_ int, cfg *Config) {
			cfg.beforeInstallCall = func(string) { time.Sleep(6 * time.Second) }
		}
		n := c.start(behind)
		puts := 0
		caughtUp := func() bool { return puts > 100 && get(n.View(), "more"+key(puts-50)) == "v" }
		for began := time.Now(); !caughtUp() && n.Err() == nil && time.Since(began) < 10*time.Minute; puts++ {
			mustPut(t, leader, "more"+key(puts))
			time.Sleep(100 * time.Millisecond)
		}
		if err := n.Err(); err != nil || !caughtUp() {
			t.Errorf("the member does not catch up: %v", err)
		}
		if installs := n.fsm.SnapshotInstallCount(); installs != 1 {
			t.Errorf("the member has installed %d snapshots", installs)
		}
	})
}
