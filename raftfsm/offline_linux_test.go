package raftfsm_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Rule 14: a restored cluster has all data of the snapshot, and begins another incarnation. Its
// numbers are far beyond all numbers that the lost state can have assigned. It is in quarantine
// until somebody confirms it. Other members can join it.
func TestRestoreBeginsAnotherIncarnation(t *testing.T) {
	for _, kind := range []logstore.Kind{logstore.Bolt, logstore.WAL} {
		t.Run(string(kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testRestore(t, kind) })
		})
	}
}

func testRestore(t *testing.T, kind logstore.Kind) {
	c := newCluster(t, 1, kind)
	_, old := c.Leader()
	ctx := within(t, time.Minute)
	for i := range 100 {
		c.Put(key(i))
	}
	session, err := old.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_OPEN_SESSION, Payload: &storagepb.OpenSession{}})
	if err != nil {
		t.Fatal(err)
	}
	opened := &storagepb.OpenSessionResult{}
	if err := session.Decode(opened); err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if err := old.Snapshot().Write(&file); err != nil {
		t.Fatal(err)
	}
	before, revision := machine.Cluster(old.View()), old.View().Revision()

	damaged := bytes.Clone(file.Bytes())
	damaged[len(damaged)/2] ^= 1
	dir := filepath.Join(t.TempDir(), "restored")
	if _, err := stopped("r1", dir).Restore(bytes.NewReader(damaged), "test"); !errors.Is(err, snapshot.ErrDamaged) {
		t.Errorf("restored from a damaged file: %v", err)
	}
	if left, _ := filepath.Glob(dir + "*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	o := stopped("r1", dir)
	o.LogStore = kind
	found, err := o.Restore(bytes.NewReader(file.Bytes()), "restored from a test")
	if err != nil || found.Revision != revision || found.ClusterID != before.GetClusterId() || found.LogStore != kind {
		t.Fatalf("restored %+v, %v", found, err)
	}
	if _, err := stopped("r1", dir).Restore(bytes.NewReader(file.Bytes()), "test"); err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("restored over a folder: %v", err)
	}

	r := raftfsm.NewFixture(t, filepath.Dir(dir), kind, "r1")
	if err := os.Rename(dir, r.Folder(0)); err != nil {
		t.Fatal(err)
	}
	n := r.Start(0)
	r.Leader()
	view, err := n.Barrier(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		if get(view, key(i)) != "v" {
			t.Fatalf("%s is lost", key(i))
		}
	}
	now := machine.Cluster(view)
	if now.GetClusterId() != before.GetClusterId() || now.GetIncarnation() == before.GetIncarnation() || now.GetGeneration() != 1 {
		t.Errorf("it is %+v, was %+v", now, before)
	}
	if view.Revision() < revision+1<<39 {
		t.Errorf("revision %d after %d", view.Revision(), revision)
	}
	if machine.QuarantineRecord(view).GetOrigin() != "restored from a test" {
		t.Errorf("quarantine: %v", machine.QuarantineRecord(view))
	}
	again, err := n.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_OPEN_SESSION, Payload: &storagepb.OpenSession{}})
	if err != nil {
		t.Fatal(err)
	}
	next := &storagepb.OpenSessionResult{}
	if err := again.Decode(next); err != nil || next.Session < opened.Session+1<<39 {
		t.Errorf("session %d after %d, %v", next.Session, opened.Session, err)
	}

	at := r.Join("a") // the id was used in the old incarnation, and is free in the new one
	if _, err := n.AddMember(ctx, r.Servers()[at], raftfsm.MemberChangeOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the member that joins has it all", func() bool { return get(r.Node(at).View(), key(99)) == "v" })
	end := &storagepb.EndQuarantine{ClusterId: now.GetClusterId(), Incarnation: now.GetIncarnation()}
	if _, err := n.Propose(ctx, state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_END_QUARANTINE, Payload: end}); err != nil {
		t.Fatal(err)
	}
	if machine.QuarantineRecord(n.View()) != nil {
		t.Error("it is in quarantine after it was confirmed")
	}
	c.Stop(0)
}

// A data folder may be a separate volume. Such a folder can't be replaced by another one.
func TestRestoreIntoAVolume(t *testing.T) {
	c := newCluster(t, 1, logstore.Bolt)
	_, old := c.Leader()
	c.Put("k")
	var file bytes.Buffer
	if err := old.Snapshot().Write(&file); err != nil {
		t.Fatal(err)
	}
	for name, makeVolume := range map[string]func(t *testing.T, dir string){"mounted": mountVolume, "linked": linkVolume} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			makeVolume(t, dir)
			volume, err := os.Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = volume.Close() }()
			if err := os.Mkdir(filepath.Join(dir, "lost+found"), 0o700); err != nil {
				t.Fatal(err)
			}
			abandon(t, filepath.Join(dir, "restoring"))
			cfg := c.Config(0)
			cfg.DataDir = dir
			if n, err := raftfsm.Open(cfg); err == nil {
				t.Errorf("a member opened it: %v", n.Close(t.Context()))
			} else if !strings.Contains(err.Error(), "a restore is still running or was interrupted") {
				t.Errorf("a member says %v", err)
			}
			if _, err := stopped("r1", dir).Restore(bytes.NewReader(file.Bytes()), "test"); err != nil {
				t.Fatal(err)
			}
			names, err := volume.Readdirnames(0)
			slices.Sort(names)
			if want := []string{"lost+found", "member.json", "raft.db", "state.db"}; err != nil || !slices.Equal(names, want) {
				t.Errorf("the volume has %v, want %v: %v", names, want, err)
			}
		})
	}
}

// Somebody starts a restore again while the first one still runs. Together they would make a member
// out of the files of both.
func TestSecondRestoreIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, logstore.Bolt)
		_, old := c.Leader()
		c.Put("k")
		var file bytes.Buffer
		if err := old.Snapshot().Write(&file); err != nil {
			t.Fatal(err)
		}
		dir := filepath.Join(t.TempDir(), "data")
		first := stopped("r1", dir)
		first.Adopters = []state.RestoreHook{func(state.Tx) error {
			if _, err := stopped("r1", dir).Restore(bytes.NewReader(file.Bytes()), "test"); err == nil || !strings.Contains(err.Error(), "another restore is running") {
				t.Errorf("a second restore: %v", err)
			}
			return nil
		}}
		if _, err := first.Restore(bytes.NewReader(file.Bytes()), "test"); err != nil {
			t.Error(err)
		}
	})
}

// A restore that is killed while it moves its files leaves some of them in the data folder.
func TestHalfRestoredFolderIsNamed(t *testing.T) {
	dir := t.TempDir()
	abandon(t, filepath.Join(dir, "restoring"))
	if err := os.WriteFile(filepath.Join(dir, "member.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := stopped("r1", dir).Restore(nil, "test"); err == nil || !strings.Contains(err.Error(), "empty "+dir+" and restore again") {
		t.Errorf("restored into a half restored folder: %v", err)
	}
}

func mountVolume(t *testing.T, dir string) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64m"); err != nil {
		t.Skipf("no mount: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}

func linkVolume(t *testing.T, dir string) {
	if err := os.Symlink(t.TempDir(), dir); err != nil {
		t.Fatal(err)
	}
}

// Rule 14: the last member of a lost majority continues in another incarnation, with its state and
// its log. Members of the old incarnation end when they come back.
func TestRecoveryFromALostMajority(t *testing.T) {
	for _, kind := range []logstore.Kind{logstore.Bolt, logstore.WAL} {
		t.Run(string(kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testRecovery(t, kind) })
		})
	}
}

// abandon creates the files that a restore or a recovery leaves if it is killed while it creates
// the new files.
func abandon(t *testing.T, making string) {
	t.Helper()
	if err := errors.Join(os.Mkdir(making, 0o700), os.WriteFile(filepath.Join(making, "state.db"), []byte("half"), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// A recovery that is killed while it moves files leaves files of two incarnations, or none. Neither
// a member nor another recovery accepts such a folder.
func TestHalfRecoveredFolderIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, logstore.Bolt)
		c.Leader()
		c.Stop(0)
		o := stopped(c.Servers()[0].ID, c.Folder(0))
		o.Network = c.Host(o.RaftAddr)
		interrupted := filepath.Join(o.DataDir, "recovering")
		if err := errors.Join(os.Mkdir(interrupted, 0o700), os.Remove(filepath.Join(o.DataDir, "state.db"))); err != nil {
			t.Fatal(err)
		}
		const want = "a recovery was interrupted"
		if n, err := raftfsm.Open(c.Config(0)); err == nil {
			t.Errorf("a member opened it: %v", n.Close(t.Context()))
		} else if !strings.Contains(err.Error(), want) {
			t.Errorf("a member says %v", err)
		}
		if _, _, err := o.Recover("test", func(raftfsm.StateSummary) error { return nil }); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("another recovery: %v", err)
		}
	})
}

func testRecovery(t *testing.T, kind logstore.Kind) {
	c := newCluster(t, 3, kind)
	at, _ := c.Leader()
	ctx := within(t, time.Minute)
	for i := range 50 {
		c.Put(key(i))
	}
	survivor := (at + 1) % 3
	eventually(t, "the survivor has it all", func() bool { return get(c.Node(survivor).View(), key(49)) == "v" })
	revision := c.Node(survivor).View().Revision()
	for i := range 3 {
		if i == survivor { // as after kill -9: the checkpoint lacks a part of the log
			copyOf := filepath.Join(t.TempDir(), "copy")
			if err := os.CopyFS(copyOf, os.DirFS(c.Folder(i))); err != nil {
				t.Fatal(err)
			}
			c.Stop(i)
			if err := os.RemoveAll(c.Folder(i)); err != nil {
				t.Fatal(err)
			}
			if err := os.Rename(copyOf, c.Folder(i)); err != nil {
				t.Fatal(err)
			}
			continue
		}
		c.Stop(i)
	}
	o := stopped(c.Servers()[survivor].ID, c.Folder(survivor))
	o.Network = c.Host(o.RaftAddr)
	refused := errors.New("refused")
	if _, _, err := o.Recover("test", func(raftfsm.StateSummary) error { return refused }); !errors.Is(err, refused) {
		t.Errorf("recovered without a confirmation: %v", err)
	}
	abandon(t, filepath.Join(o.DataDir, "recovering.part"))
	found, kept, err := o.Recover("test", func(f raftfsm.StateSummary) error {
		if len(f.Members) != 3 || f.Revision != revision || f.LastAt.IsZero() || f.LogStore != kind {
			t.Errorf("asked to confirm %+v, want revision %d and a log of %s", f, revision, kind)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	file := map[logstore.Kind]string{logstore.Bolt: "raft.db", logstore.WAL: "wal"}[kind]
	if _, err := os.Stat(filepath.Join(kept, file)); err != nil {
		t.Errorf("the files of before: %v", err)
	}
	n := c.Start(survivor)
	eventually(t, "it leads alone", func() bool { _, leads := n.Leadership(); return leads })
	view, err := n.Barrier(ctx)
	if err != nil || get(view, key(0)) != "v" || get(view, key(49)) != "v" || machine.QuarantineRecord(view) == nil {
		t.Errorf("%v: %s, %s, %v", err, get(view, key(0)), get(view, key(49)), machine.QuarantineRecord(view))
	}
	if view.Revision() < found.Revision+1<<39 {
		t.Errorf("revision %d after %d", view.Revision(), found.Revision)
	}
	// The lost members come back. They would be a majority of the old incarnation.
	for i := range 3 {
		if i == survivor {
			continue
		}
		c.Start(i)
	}
	for i := range 3 {
		if i != survivor {
			eventually(t, "a member of the old incarnation ends", func() bool { return c.Node(i).Err() != nil })
			if !strings.Contains(c.Node(i).Err().Error(), "restored or recovered") {
				t.Errorf("it ended with %v", c.Node(i).Err())
			}
			c.Discard(i)
		}
	}
	if err := n.Err(); err != nil {
		t.Error(err)
	}
	// Two voters are missing. One is replaced, and the operator gives up the other.
	if missing := n.Status().MissingVoters; missing != 2 {
		t.Errorf("%d voters are missing, want 2", missing)
	}
	added := c.Join("d")
	if _, err := n.AddMember(ctx, c.Servers()[added], raftfsm.MemberChangeOptions{Promote: true}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "one voter is missing", func() bool { return n.Status().MissingVoters == 1 })
	_, err = n.RemoveMember(ctx, c.Servers()[at].ID, raftfsm.RemoveMemberOptions{}, raftfsm.MemberChangeOptions{})
	if err != nil || n.Status().MissingVoters != 0 {
		t.Errorf("%d voters are missing after the error %v", n.Status().MissingVoters, err)
	}
}

// A recovery or a restore of one member must not end a majority that still runs. Members that learn
// of a later incarnation end forever.
func TestLivingMajorityIsNotGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, logstore.Bolt)
		c.Put(key(0))
		at, leader := c.Leader()
		var file bytes.Buffer
		if err := leader.Snapshot().Write(&file); err != nil {
			t.Fatal(err)
		}
		down, other := (at+1)%3, (at+2)%3
		eventually(t, "the member knows its cluster", func() bool { return get(c.Node(down).View(), key(0)) == "v" })
		c.Stop(down)
		o := stopped(c.Servers()[down].ID, c.Folder(down))
		o.RaftAddr, o.Network = c.Servers()[down].RaftAddr, c.Host(c.Servers()[down].RaftAddr)
		recovery := func() error {
			_, _, err := o.Recover("test", func(raftfsm.StateSummary) error { return errors.New("asked") })
			return err
		}
		restore := func(id, addr string) error {
			r := o
			r.DataDir, r.ID, r.RaftAddr = filepath.Join(t.TempDir(), "restored"), id, addr
			_, err := r.Restore(bytes.NewReader(file.Bytes()), "test")
			return err
		}
		refused := func(what string, err error, want string) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", what, err, want)
			}
		}
		refused("recovery beside a majority", recovery(), "is not lost")
		refused("restore at the address of a member, beside a majority", restore(o.ID, o.RaftAddr), "is not lost")
		refused("restore under the id and at the address of a member that runs", restore(c.Servers()[at].ID, c.Servers()[at].RaftAddr), "is not lost")
		if err := restore(o.ID, "elsewhere:3003"); err != nil {
			t.Errorf("restore at an address that no member knows: %v", err)
		}
		c.Stop(other)
		refused("recovery where this member makes up the majority", recovery(), "Start member "+o.ID)
		if err := restore(o.ID, o.RaftAddr); err != nil {
			t.Errorf("restore beside a minority: %v", err)
		}
		c.Stop(at)
		refused("recovery where nobody else runs", recovery(), "asked")

		first := stopped(c.Servers()[at].ID, c.Folder(at))
		first.RaftAddr, first.Network = c.Servers()[at].RaftAddr, c.Host(c.Servers()[at].RaftAddr)
		if _, _, err := first.Recover("test", func(raftfsm.StateSummary) error { return nil }); err != nil {
			t.Fatal(err)
		}
		n := c.Start(at)
		eventually(t, "it leads alone", func() bool { _, leads := n.Leadership(); return leads })
		refused("a second recovery", recovery(), "already restored or recovered")
	})
}

// A member was added after the backup. The others dial it, so its address is not free either.
func TestAddressOfALaterMemberIsNotFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, logstore.Bolt)
		c.Put(key(0))
		_, leader := c.Leader()
		var file bytes.Buffer
		if err := leader.Snapshot().Write(&file); err != nil {
			t.Fatal(err)
		}
		later := c.Join("d")
		eventually(t, "the member is added", func() bool {
			_, leader := c.Leader()
			_, err := leader.AddMember(within(t, time.Minute), c.Servers()[later], raftfsm.MemberChangeOptions{})
			return err == nil
		})
		c.Stop(later)
		for addr, want := range map[string]string{"d:3003": "is not lost", "e:3003": ""} {
			r := stopped("r1", filepath.Join(t.TempDir(), "restored"))
			r.RaftAddr, r.Network = addr, c.Host(addr)
			_, err := r.Restore(bytes.NewReader(file.Bytes()), "test")
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("restore at %s: %v, want %q", addr, err, want)
			}
		}
	})
}

// A member that has never received the state of its cluster can't replace the cluster.
func TestRecoverNeedsAState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftfsm.NewFixture(t, t.TempDir(), logstore.Bolt, "a", "b", "c")
		c.Start(0)
		c.Stop(0)
		o := stopped("a", c.Folder(0))
		o.Network = c.Host(o.RaftAddr)
		_, _, err := o.Recover("test", func(raftfsm.StateSummary) error { return errors.New("asked") })
		if err == nil || !strings.Contains(err.Error(), "has no state of a cluster") {
			t.Errorf("recovered from nothing: %v", err)
		}
	})
}
