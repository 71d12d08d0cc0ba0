package raftfsm

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// later is a kind of command that version 2 has added.
const later = storagepb.CommandKind(2000)

// withCommandVersions makes the members of a cluster run builds with the given command versions. A
// change of versions takes effect at the next start.
func withCommandVersions(versions []uint32) func(*cluster) {
	laterApplier := state.NewApplier(state.On(later, func(tx state.Tx, c *storagepb.Put) (*emptypb.Empty, error) {
		tx.Put("later/"+string(c.Key), c.Value)
		return &emptypb.Empty{}, nil
	}).Since(2))
	return func(c *cluster) {
		c.log = logstore.Retention{Trailing: 10, Threshold: 20, Interval: 20 * time.Millisecond}
		c.configure = func(i int, cfg *Config) {
			cfg.CommandVersion = versions[i]
			if versions[i] > 1 {
				cfg.Appliers = append(cfg.Appliers, laterApplier)
			}
		}
	}
}

func proposeLater(t *testing.T, n *Node) error {
	t.Helper()
	_, err := n.Propose(within(t, 10*time.Second), state.Proposal{Kind: later, Payload: &storagepb.Put{Key: []byte("x"), Value: []byte("1")}})
	return err
}

func (c *cluster) putMany(from, to int) {
	c.t.Helper()
	_, leader := c.leader()
	for i := from; i < to; i++ {
		if _, err := put(within(c.t, 10*time.Second), leader, key(i), "v"); err != nil {
			c.t.Fatal(err)
		}
	}
}

// Members are upgraded one after the other. Until the last one runs the new build, nothing is
// written that the old build doesn't know. That includes snapshots from new members to old ones.
// Then the cluster version rises by itself, and no member can go back.
func TestRollingUpgrade(t *testing.T) { synctest.Test(t, rollingUpgrade) }

func rollingUpgrade(t *testing.T) {
	versions := []uint32{1, 1, 1}
	c := newCluster(t, 3, withCommandVersions(versions))
	c.putMany(0, 10)
	if _, leader := c.leader(); !errors.Is(proposeLater(t, leader), metasrv.ErrClusterVersion) {
		t.Error("a command that nobody knows was not refused")
	}
	for _, i := range []int{0, 1} {
		c.stop(i)
		versions[i] = 2
		c.start(i)
		c.leader()
	}
	// The old member lags behind the log, so a new one sends it a snapshot.
	c.stop(2)
	_, leader := c.leader()
	c.putMany(10, 300)
	eventually(t, "the metasrv leader drops what the checkpoint has", func() bool { return leader.Status().FlushedIndex > 250 })
	old := c.start(2)
	eventually(t, "the old member catches up", func() bool { return get(old.View(), key(299)) == "v" })
	if _, err := old.Read(within(t, time.Second), 1); !errors.Is(err, metasrv.ErrCompacted) {
		t.Errorf("the old member did not get a snapshot: %v", err)
	}

	if i, n := c.leader(); i == 2 { // an old leader also refuses the command, but this test needs a new one
		if err := n.Close(within(t, 10*time.Second)); err != nil {
			t.Fatal(err)
		}
		old = c.start(2)
	}
	_, leader = c.leader()
	eventually(t, "the new members have published what they know", func() bool { return len(machine.Members(leader.View())) == 3 })
	err := proposeLater(t, leader)
	if !errors.Is(err, metasrv.ErrClusterVersion) || !strings.Contains(err.Error(), "member c ") {
		t.Errorf("a command of version 2 beside a member of version 1: %v, want a refusal that names member c", err)
	}
	if v := leader.Status().ClusterVersion; v != 1 {
		t.Errorf("the cluster version is %d beside a member of version 1", v)
	}

	c.stop(2)
	versions[2] = 2
	c.start(2)
	for _, n := range c.nodes {
		eventually(t, "the cluster version rises", func() bool { return n.Status().ClusterVersion == 2 })
	}
	_, leader = c.leader()
	if err := proposeLater(t, leader); err != nil {
		t.Errorf("after the upgrade: %v", err)
	}
	for _, n := range c.nodes {
		eventually(t, "every member executes it", func() bool { _, ok := n.View().Get("later/x"); return ok })
	}

	c.stop(2)
	versions[2] = 1
	if n, err := Open(c.config(2)); err == nil {
		_ = n.Close(within(t, time.Second))
		t.Error("an old build started on the state of a newer cluster version")
	} else if !strings.Contains(err.Error(), "Install the release") || !strings.Contains(err.Error(), "member c") {
		t.Errorf("the old build was refused with: %v", err)
	}
}

// A member of an old build ends if it finds entries of a later version in its log, and says what to
// do.
func TestOldMemberEndsAtLaterEntries(t *testing.T) { synctest.Test(t, oldMemberEndsAtLaterEntries) }

func oldMemberEndsAtLaterEntries(t *testing.T) {
	versions := []uint32{2, 2, 2}
	c := newCluster(t, 3, withCommandVersions(versions))
	for _, n := range c.nodes {
		eventually(t, "the cluster version rises", func() bool { return n.Status().ClusterVersion == 2 })
	}
	at, leader := c.leader()
	behind := (at + 1) % 3
	c.stop(behind)
	if err := proposeLater(t, leader); err != nil {
		t.Fatal(err)
	}
	// Simulate a checkpoint that has never seen the later version: the member is empty and gets
	// everything from the leader.
	versions[behind] = 1
	var failure error
	old := openEmptyFSM(t, fsm.Config{CommandVersion: 1, CheckVersion: new(c.config(behind)).checkVersion, Fail: func(err error) { failure = err }})
	sink, err := old.Snapshots().Create(1, leader.Status().AppliedIndex, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(leader.Snapshot().Write(sink), sink.Close())
	if tooOld, ok := errors.AsType[*machine.TooOldError](err); !ok || tooOld.Need != 2 || failure == nil {
		t.Errorf("a snapshot of version 2: %v, the member failed with %v", err, failure)
	}
	if err := old.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
	if err := leader.members.acceptMemberRecord(within(t, time.Second), &storagepb.MemberRecord{Id: c.servers[behind].ID, RaftAddr: c.servers[behind].RaftAddr}); err == nil || !strings.Contains(err.Error(), "it needs command version 2") {
		t.Errorf("the leader took the record of a member that is too old (error: %v)", err)
	}
}

// openEmptyFSM returns an FSM on a new folder.
func openEmptyFSM(t *testing.T, c fsm.Config) *fsm.FSM {
	t.Helper()
	c.Dir = t.TempDir()
	file, err := checkpoint.Open(checkpoint.Path(c.Dir))
	if err != nil {
		t.Fatal(err)
	}
	empty, err := file.Load()
	if err != nil {
		t.Fatal(err)
	}
	return fsm.New(c, file, empty)
}
