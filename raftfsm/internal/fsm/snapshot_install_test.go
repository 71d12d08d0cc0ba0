package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
)

// An install may find no space for even an empty file. The member treats that like any other failed
// write: it refuses writes, and says so.
func TestInstallWithoutSpaceForItsFile(t *testing.T) {
	dir := disktest.MountSmallDisk(t, 1<<20)
	b := newFixture(t)
	b.Checkpoints.disk = disk.NewSpace("a", dir, 0, testLogger())
	store := &snapshotStore{fsm: b.FSM, checkpointer: b.Checkpoints, dir: dir}
	disktest.FillDisk(t, dir, 0)
	err := store.receive(strings.NewReader(""))
	if !errors.Is(err, metasrv.ErrDiskFull) || !strings.Contains(err.Error(), "Writes then work again") || !b.Checkpoints.disk.IsExhausted() {
		t.Errorf("ended with %v, and the disk is full: %v", err, b.Checkpoints.disk.IsExhausted())
	}
	if _, err := os.Stat(store.installPath()); !os.IsNotExist(err) {
		t.Errorf("a part of the file is left: %v", err)
	}
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}

// A received snapshot that can't be read, or is older than the state, changes nothing.
func TestRefusedInstallChangesNothing(t *testing.T) {
	b := newFixture(t)
	for range 10 {
		b.putNext()
	}
	store := &snapshotStore{fsm: b.FSM, checkpointer: b.Checkpoints, dir: t.TempDir()}
	b.snapshots = store
	before := b.Applied.loadLocked()
	if err := os.WriteFile(store.installPath(), []byte(strings.Repeat("x", 1<<16)), 0o600); err != nil {
		t.Fatal(err)
	}
	// The first file is damaged. The second one is new and has index 0.
	for _, want := range []string{"is damaged", "the snapshot has index 0"} {
		if err := b.Restore(eofCloser{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("installed what is no snapshot, or an older one (error: %v)", err)
		}
		if _, err := os.Stat(store.installPath()); !os.IsNotExist(err) {
			t.Errorf("it is still there: %v", err)
		}
	}
	if b.Applied.loadLocked() != before || b.failed {
		t.Error("the state was replaced, or the member has failed")
	}
	b.putNext()
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}

// Raft continues from the index of a received snapshot, and gives up a local snapshot that was
// begun before. Otherwise it would take a lower index for the latest snapshot, and be sent
// snapshots without end.
func TestRaftGoesOnFromTheInstalledIndex(t *testing.T) {
	other, b := newFixture(t), newFixture(t)
	for range 20 {
		other.putNext()
	}
	b.putNext()
	store := &snapshotStore{fsm: b.FSM, checkpointer: b.Checkpoints, dir: filepath.Dir(b.path), log: testLogger()}
	b.snapshots, b.onInstall = store, func() {}
	own, err := b.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	sink, err := store.Create(1, 20, 3, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := checkpoint.SnapshotOf(other.FSM.Applied.Load()).Write(sink); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	meta, source, err := store.Open(sink.ID())
	if err != nil || meta.Index != 20 || meta.Term != 3 {
		t.Fatalf("raft goes on from %+v, %v; want index 20 of term 3", meta, err)
	}
	if err := b.Restore(source); err != nil {
		t.Fatal(err)
	}
	if err := own.Persist(nil); !errors.Is(err, errStateReplaced) {
		t.Errorf("the member's own snapshot of index 1 was finished after the install: %v", err)
	}
	for _, b := range []*fixture{other, b} {
		if err := b.Checkpoints.Close(false); err != nil {
			t.Fatal(err)
		}
	}
}

type eofCloser struct{ emptyReader }

func (eofCloser) Close() error { return nil }

// A snapshot may arrive unchanged, but contain another state than it says. Such a snapshot never
// replaces the checkpoint.
func TestSnapshotOfAnotherStateIsRefused(t *testing.T) {
	b := newFixture(t)
	for range 20 {
		b.putNext()
	}
	var stream bytes.Buffer
	if err := checkpoint.SnapshotOf(b.Applied.Load()).Write(&stream); err != nil {
		t.Fatal(err)
	}
	store := &snapshotStore{fsm: b.FSM, checkpointer: b.Checkpoints, dir: t.TempDir()}
	if err := store.receive(bytes.NewReader(stream.Bytes())); err != nil {
		t.Fatalf("the snapshot was refused before it was changed: %v", err)
	}
	changed := bytes.Clone(stream.Bytes()[:stream.Len()-4])
	changed[len(changed)-1] ^= 1 // in the last value
	changed = binary.BigEndian.AppendUint32(changed, crc32.Checksum(changed, crc32.MakeTable(crc32.Castagnoli)))
	err := store.receive(bytes.NewReader(changed))
	if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%016x", b.Applied.Load().View.Hash())) {
		t.Errorf("received with %v; want a refusal that names the hash", err)
	}
	if _, err := os.Stat(store.installPath()); !os.IsNotExist(err) {
		t.Errorf("the refused snapshot was left behind: %v", err)
	}
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}
