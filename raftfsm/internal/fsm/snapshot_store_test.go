package fsm

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

func TestSnapshotStream(t *testing.T) {
	b := newFixture(t)
	for range 500 {
		b.putNext()
	}
	b.put("empty", "")
	a := b.Applied.Load()
	var stream bytes.Buffer
	if err := checkpoint.SnapshotOf(a).Write(&stream); err != nil {
		t.Fatal(err)
	}
	if size := checkpoint.SnapshotOf(a).Size(); size != int64(stream.Len()) {
		t.Errorf("size is announced as %d, it is %d", size, stream.Len())
	}
	read := func(r io.Reader) (map[string]string, *storagepb.ImageMeta, error) {
		got := map[string]string{}
		var meta *storagepb.ImageMeta
		err := snapshot.Read(r,
			func(m *storagepb.ImageMeta) error { meta = m; return nil },
			func(k, v []byte) error { got[string(k)] = string(v); return nil })
		return got, meta, err
	}
	got, meta, err := read(bytes.NewReader(stream.Bytes()))
	if err != nil || meta.Index != a.Index() || !maps.Equal(got, contentOf(a.View)) {
		t.Fatalf("read back index %d with %d keys, %v", meta.GetIndex(), len(got), err)
	}
	for i := range stream.Len() {
		damaged := bytes.Clone(stream.Bytes())
		damaged[i] ^= 0x20
		if _, _, err := read(bytes.NewReader(damaged)); !errors.Is(err, snapshot.ErrDamaged) && !errors.Is(err, snapshot.ErrVersion) {
			t.Fatalf("byte %d was changed unnoticed (error: %v)", i, err)
		}
	}
	for _, n := range []int{0, 5, 20, stream.Len() / 2, stream.Len() - 1} {
		if _, _, err := read(bytes.NewReader(stream.Bytes()[:n])); !errors.Is(err, snapshot.ErrDamaged) {
			t.Errorf("a stream cut off at %d was taken (error: %v)", n, err)
		}
	}
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}

// Rule 11: an install never replaces the state by an older one.
func TestOlderSnapshotIsRefused(t *testing.T) {
	b := newFixture(t)
	for range 10 {
		b.putNext()
	}
	store := &snapshotStore{fsm: b.FSM, checkpointer: b.Checkpoints, dir: t.TempDir()}
	sink, err := store.Create(1, 9, 3, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sink.Write([]byte("metasrv")); err == nil || !strings.Contains(err.Error(), "refused a snapshot of index 9") {
		t.Errorf("a snapshot of index 9 was taken by a member that has applied 10 (error: %v)", err)
	}
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}

// An install may take as long as its size requires, even if the bytes times a second exceed a
// Duration. A disk that hangs still stops the member.
func TestLargeInstallsGetMoreTime(t *testing.T) {
	const size = 12 << 30
	for took, ends := range map[time.Duration]bool{50 * time.Minute: false, 55 * time.Minute: true} {
		synctest.Test(t, func(t *testing.T) {
			var failed atomic.Bool
			dog := disk.NewWatchdog(time.Second, func(error) { failed.Store(true) })
			go dog.Run(t.Context())
			store := &snapshotStore{checkpointer: &Checkpointer{watchdog: dog, wrapWrite: writeDirectly}}
			if err := store.withWatchdog("the install", size, func() error { time.Sleep(took); return nil }); err != nil {
				t.Error(err)
			}
			if failed.Load() != ends {
				t.Errorf("an install of %d bytes took %s: the member ends: %v, want %v", size, took, failed.Load(), ends)
			}
		})
	}
}
