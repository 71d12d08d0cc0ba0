package fsm

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Rule 9: a checkpoint that was written while entries were executed contains exactly the state at
// its index.
func TestCheckpointMatchesItsIndex(t *testing.T) {
	b := newFixture(t)
	keyAt := func(index uint64) string {
		if index%2 == 0 {
			return fmt.Sprintf("k%d", index%50)
		}
		return fmt.Sprintf("once%d", index) // changes in one checkpoint only
	}
	stateAt := func(index uint64) map[string]string {
		want := map[string]string{}
		for i := uint64(1); i <= index; i++ {
			want["kv/"+keyAt(i)] = fmt.Sprint(i)
		}
		return want
	}
	var flushes sync.WaitGroup
	stop := make(chan struct{})
	flushes.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			if err := b.Checkpoints.Flush(); err != nil {
				t.Errorf("flush: %v", err)
				return
			}
			a, err := b.Checkpoints.file.Load()
			if err != nil {
				t.Errorf("load: %v", err)
				return
			}
			if !maps.Equal(pairsOf(a.View), stateAt(a.Index())) {
				t.Errorf("the checkpoint of index %d is not the state of that index", a.Index())
				return
			}
		}
	})
	for i := range uint64(5000) {
		b.put(keyAt(i+1), fmt.Sprint(i+1))
	}
	close(stop)
	flushes.Wait()
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}

// A member that ends without a last flush continues from its checkpoint. The entries after the
// checkpoint restore the same state.
func TestReplayFromAnyFlush(t *testing.T) {
	b := newFixture(t)
	var entries [][]byte
	for range 200 {
		entries = append(entries, entryOf(&storagepb.Command{
			Kind:    storagepb.CommandKind_COMMAND_KIND_OPEN_SESSION,
			Payload: state.Encode(&storagepb.OpenSession{}),
		}))
	}
	flushAt := disktest.NewRand(t).IntN(len(entries))
	for i, data := range entries {
		b.Apply(&raft.Log{Index: uint64(i + 1), Term: 1, Data: data})
		if i == flushAt {
			if err := b.Checkpoints.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := contentOf(b.Applied.Load().View)
	if err := b.Checkpoints.Close(true); err != nil { // as after kill -9
		t.Fatal(err)
	}
	file, err := checkpoint.Open(b.path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	from, err := file.Load()
	if err != nil || from.Index() != uint64(flushAt+1) {
		t.Fatalf("the checkpoint is at %d, %v; want %d", from.Index(), err, flushAt+1)
	}
	again := newFSM(from, nil, raft.NewInmemStore(), func(err error) { t.Error(err) })
	newCheckpointer(again, file, b.Checkpoints.limits, func(err error) { t.Error(err) })
	// Raft may replay entries that the checkpoint has already. They must not count twice.
	for i, data := range entries {
		again.Apply(&raft.Log{Index: uint64(i + 1), Term: 1, Data: data})
	}
	if got := contentOf(again.Applied.Load().View); !maps.Equal(got, want) {
		t.Errorf("after the replay the state differs: %d keys, want %d", len(got), len(want))
	}
}

// Rule 10: raft may drop entries after Persist. So Persist must wait until the checkpoint has them.
func TestPersistWaitsForTheCheckpoint(t *testing.T) {
	b := newFixture(t)
	for range 10 {
		b.putNext()
	}
	local, err := b.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	b.putNext()
	if flushed := b.Checkpoints.flushedIndex.Load(); flushed != 0 {
		t.Fatalf("flushed %d before it was asked for", flushed)
	}
	if err := local.Persist(nil); err != nil {
		t.Fatal(err)
	}
	a, err := b.Checkpoints.file.Load()
	if err != nil || a.Index() < 10 {
		t.Errorf("the checkpoint is at %d, %v; want at least 10", a.Index(), err)
	}
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}

func TestFailedMemberExecutesNothing(t *testing.T) {
	b := newFixture(t)
	var failure error
	b.fail = func(err error) { failure = err }
	b.putNext()
	b.Apply(&raft.Log{Index: 2, Term: 1, Data: []byte("garbage")})
	if failure == nil {
		t.Fatal("an entry that can't be decoded did not fail the member")
	}
	result := b.Apply(&raft.Log{Index: 3, Term: 1, Data: entryOf()}).(Result)
	if !errors.Is(result.Err, metasrv.ErrOutcomeUnknown) || b.Applied.Load().Index() != 1 {
		t.Errorf("a failed member went on: %v, index %d", result.Err, b.Applied.Load().Index())
	}
	if err := b.Checkpoints.Close(true); err != nil {
		t.Fatal(err)
	}
}

var errDisk = errors.New("disk error")

// A failed flush stops the member, because it is unknown which pages were written.
func TestFailedFlushFailsTheMember(t *testing.T) {
	b := newFixture(t)
	failed := make(chan error, 10)
	b.Checkpoints.fail = func(err error) { failed <- errors.Join(errDisk, err) }
	b.putNext()
	if err := b.Checkpoints.file.Close(); err != nil { // simulates a disk that is gone
		t.Fatal(err)
	}
	if err := b.Checkpoints.FlushTo(1); err == nil || !strings.Contains(err.Error(), "database not open") {
		t.Errorf("flushTo returned without an error (error: %v)", err)
	}
	// The disk is back. No later checkpoint has the keys of the failed one, so none may be written.
	file, err := checkpoint.Open(b.path)
	if err != nil {
		t.Fatal(err)
	}
	b.Checkpoints.file = file
	b.putNext()
	if err := b.Checkpoints.Flush(); err == nil || !strings.Contains(err.Error(), "database not open") {
		t.Errorf("a checkpoint was written after one had failed (error: %v)", err)
	}
	if a, err := file.Load(); err != nil || a.Index() != 0 {
		t.Errorf("the checkpoint is at %d, %v; want 0", a.Index(), err)
	}
	if err := <-failed; !errors.Is(err, errDisk) {
		t.Error(err)
	}
	if err := b.Checkpoints.Close(true); err != nil {
		t.Fatal(err)
	}
}

// After a failed flush, no further checkpoint is written. Throttled entries must go on, so that the
// member can stop.
func TestFailedFlushUnblocksEntries(t *testing.T) {
	b := newFixture(t)
	failed := make(chan error, 10)
	b.Checkpoints.fail = func(err error) { failed <- err }
	b.putNext()
	b.Checkpoints.applyPaused.Store(true)
	waited := make(chan struct{})
	go func() {
		b.Checkpoints.throttle()
		close(waited)
	}()
	if err := b.Checkpoints.file.Close(); err != nil {
		t.Fatal(err)
	}
	// A failing flush first takes its checkpoint, which unblocks entries. Later entries must not
	// wait either.
	_ = b.Checkpoints.FlushTo(1)
	<-waited
	b.Checkpoints.applyPaused.Store(true)
	b.Checkpoints.throttle()
	if err := b.Checkpoints.Close(true); err != nil {
		t.Fatal(err)
	}
}

// Unflushed changes are limited: an entry waits while the checkpoint lacks twice the volume of a
// checkpoint.
func TestEntriesWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.Checkpoints.limits.FlushBytes = 1
		b.Checkpoints.mu.Lock() // simulates a slow disk
		b.putNext()
		applied := make(chan struct{})
		go func() {
			b.putNext()
			close(applied)
		}()
		synctest.Wait()
		select {
		case <-applied:
			t.Error("an entry did not wait for the disk")
		default:
		}
		b.Checkpoints.mu.Unlock()
		<-applied
		if err := b.Checkpoints.Close(false); err != nil {
			t.Fatal(err)
		}
	})
}

// If a checkpoint finds no space, the next checkpoint contains its keys.
func TestFlushOnAFullDiskKeepsItsKeys(t *testing.T) {
	dir := disktest.MountSmallDisk(t, 16<<20)
	b := newFixtureIn(t, dir)
	b.Checkpoints.disk = disk.NewSpace("a", dir, 0, testLogger())
	b.put("first", "1")
	if err := b.Checkpoints.Flush(); err != nil {
		t.Fatal(err)
	}
	empty := disktest.FillDisk(t, dir, 64<<10)
	for i := range 100 {
		b.put(key(i), strings.Repeat("x", 4<<10))
	}
	if err := b.Checkpoints.Flush(); !errors.Is(err, metasrv.ErrDiskFull) {
		t.Fatalf("flushed with %v; want ErrDiskFull", err)
	}
	b.put("last", "1")
	empty()
	if err := b.Checkpoints.Flush(); err != nil {
		t.Fatalf("with space: %v", err)
	}
	a, err := b.Checkpoints.file.Load()
	if err != nil || a.Index() != b.index || !maps.Equal(contentOf(a.View), contentOf(b.Applied.loadLocked().View)) {
		t.Errorf("the checkpoint of index %d lacks something: %v", b.index, err)
	}
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}

// If this member can't write an entry, it executes neither that entry nor any later one.
func TestUnwrittenEntryIsNotExecuted(t *testing.T) {
	b := newFixture(t)
	b.put("a", "1")
	b.awaitDurable = func(index uint64) error {
		if index == 2 {
			return errDisk
		}
		return nil
	}
	for index := uint64(2); index <= 3; index++ {
		if result := b.Apply(&raft.Log{Index: index, Term: 3, Data: entryOf()}).(Result); !errors.Is(result.Err, metasrv.ErrOutcomeUnknown) {
			t.Errorf("entry %d was executed (error: %v)", index, result.Err)
		}
	}
	if err := b.Checkpoints.Close(false); err != nil {
		t.Error(err)
	}
	if index := b.Applied.Index(); index != 1 {
		t.Errorf("the state is that of entry %d, want 1", index)
	}
}

// A flush may take as long as its size requires, even for more than 9 GB. If the limit overflowed,
// a healthy member would stop.
func TestLargeFlushesGetMoreTime(t *testing.T) {
	if limit := extraFlushTimeout(3_000_000, 0); limit < 45*time.Minute || limit > 50*time.Minute {
		t.Errorf("the flush of 3 million keys may take %s", limit)
	}
}
