package raftfsm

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
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Rule 9: an image that was written while entries were executed contains exactly the state at its
// index.
func TestImageIsACheckpoint(t *testing.T) {
	b := newBench(t)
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
			if err := b.flusher.flush(); err != nil {
				t.Errorf("flush: %v", err)
				return
			}
			a, err := b.flusher.image.load()
			if err != nil {
				t.Errorf("load: %v", err)
				return
			}
			if !maps.Equal(pairsOf(a.view), stateAt(a.index())) {
				t.Errorf("the image of index %d is not the state of that index", a.index())
				return
			}
		}
	})
	for i := range uint64(5000) {
		b.put(keyAt(i+1), fmt.Sprint(i+1))
	}
	close(stop)
	flushes.Wait()
	if err := b.flusher.close(false); err != nil {
		t.Fatal(err)
	}
}

// A member that ends without a last flush continues from its image. The entries after the image
// restore the same state.
func TestReplayFromAnyFlush(t *testing.T) {
	b := newBench(t)
	var entries [][]byte
	for range 200 {
		entries = append(entries, entryOf(&storagepb.Command{
			Kind:    storagepb.CommandKind_COMMAND_KIND_OPEN_SESSION,
			Payload: state.Encode(&storagepb.OpenSession{}),
		}))
	}
	flushAt := disktest.Seed(t).IntN(len(entries))
	for i, data := range entries {
		b.Apply(&raft.Log{Index: uint64(i + 1), Term: 1, Data: data})
		if i == flushAt {
			if err := b.flusher.flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := contentOf(b.current.Load().view)
	if err := b.flusher.close(true); err != nil { // as after kill -9
		t.Fatal(err)
	}
	img, err := openImage(b.path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = img.close() }()
	from, err := img.load()
	if err != nil || from.index() != uint64(flushAt+1) {
		t.Fatalf("the image is at %d, %v; want %d", from.index(), err, flushAt+1)
	}
	again := newFSM(from, nil, raft.NewInmemStore(), func(err error) { t.Error(err) })
	newFlusher(again, img, DefaultTiming(), func(err error) { t.Error(err) })
	// Raft may replay entries that the image has already. They must not count twice.
	for i, data := range entries {
		again.Apply(&raft.Log{Index: uint64(i + 1), Term: 1, Data: data})
	}
	if got := contentOf(again.current.Load().view); !maps.Equal(got, want) {
		t.Errorf("after the replay the state differs: %d keys, want %d", len(got), len(want))
	}
}

// Rule 10: raft may drop entries after Persist. So Persist must wait until the image has them.
func TestPersistWaitsForTheImage(t *testing.T) {
	b := newBench(t)
	for range 10 {
		b.putNext()
	}
	local, err := b.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	b.putNext()
	if flushed := b.flusher.flushed.Load(); flushed != 0 {
		t.Fatalf("flushed %d before it was asked for", flushed)
	}
	if err := local.Persist(nil); err != nil {
		t.Fatal(err)
	}
	a, err := b.flusher.image.load()
	if err != nil || a.index() < 10 {
		t.Errorf("the image is at %d, %v; want at least 10", a.index(), err)
	}
	if err := b.flusher.close(false); err != nil {
		t.Fatal(err)
	}
}

func TestFailedMemberExecutesNothing(t *testing.T) {
	b := newBench(t)
	var failure error
	b.fail = func(err error) { failure = err }
	b.putNext()
	b.Apply(&raft.Log{Index: 2, Term: 1, Data: []byte("garbage")})
	if failure == nil {
		t.Fatal("an entry that can't be decoded did not fail the member")
	}
	result := b.Apply(&raft.Log{Index: 3, Term: 1, Data: entryOf()}).(entryResult)
	if !errors.Is(result.err, metasrv.ErrOutcomeUnknown) || b.current.Load().index() != 1 {
		t.Errorf("a failed member went on: %v, index %d", result.err, b.current.Load().index())
	}
	if err := b.flusher.close(true); err != nil {
		t.Fatal(err)
	}
}

var errDisk = errors.New("disk error")

// A failed flush ends the member, because it is unknown which pages were written.
func TestFailedFlushFailsTheMember(t *testing.T) {
	b := newBench(t)
	failed := make(chan error, 10)
	b.flusher.fail = func(err error) { failed <- errors.Join(errDisk, err) }
	b.putNext()
	if err := b.flusher.image.close(); err != nil { // simulates a disk that is gone
		t.Fatal(err)
	}
	if err := b.flusher.flushTo(1); err == nil || !strings.Contains(err.Error(), "database not open") {
		t.Errorf("flushTo returned without an error (error: %v)", err)
	}
	// The disk is back. No later checkpoint has the keys of the failed one, so none may be written.
	img, err := openImage(b.path)
	if err != nil {
		t.Fatal(err)
	}
	b.flusher.image = img
	b.putNext()
	if err := b.flusher.flush(); err == nil || !strings.Contains(err.Error(), "database not open") {
		t.Errorf("a checkpoint was written after one had failed (error: %v)", err)
	}
	if a, err := img.load(); err != nil || a.index() != 0 {
		t.Errorf("the image is at %d, %v; want 0", a.index(), err)
	}
	if err := <-failed; !errors.Is(err, errDisk) {
		t.Error(err)
	}
	if err := b.flusher.close(true); err != nil {
		t.Fatal(err)
	}
}

// After a failed flush, no checkpoint makes room for changes. Entries that wait for room must go
// on, so that the member can end.
func TestFailedFlushLetsGo(t *testing.T) {
	b := newBench(t)
	failed := make(chan error, 10)
	b.flusher.fail = func(err error) { failed <- err }
	b.putNext()
	b.flusher.holdEntries.Store(true)
	waited := make(chan struct{})
	go func() {
		b.flusher.throttle()
		close(waited)
	}()
	if err := b.flusher.image.close(); err != nil {
		t.Fatal(err)
	}
	// A failing flush first takes its checkpoint, which makes room. Later entries must not wait
	// either.
	_ = b.flusher.flushTo(1)
	<-waited
	b.flusher.holdEntries.Store(true)
	b.flusher.throttle()
	if err := b.flusher.close(true); err != nil {
		t.Fatal(err)
	}
}

// Unflushed changes are limited: an entry waits while the image lacks twice the volume of a
// checkpoint.
func TestEntriesWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.flusher.timing.FlushBytes = 1
		b.flusher.mu.Lock() // simulates a slow disk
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
		b.flusher.mu.Unlock()
		<-applied
		if err := b.flusher.close(false); err != nil {
			t.Fatal(err)
		}
	})
}

// Rule 12: while the image lags too far behind, the metasrv leader refuses commands of clients, but
// not its duties. It accepts them again when the image has caught up.
func TestClientsAreRefusedWhileTheImageLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		_, n := c.leader()
		n.flusher.mu.Lock() // simulates a slow disk
		n.fsm.mu.Lock()
		n.flusher.timing.FlushBytes = 1000
		n.fsm.mu.Unlock()
		var err error
		for i := 0; err == nil && i < 1000; i++ {
			_, err = put(within(t, 10*time.Second), n, key(i), "value")
		}
		if !errors.Is(err, metasrv.ErrOverloaded) {
			t.Errorf("a client's write beyond the bound: %v, want ErrOverloaded", err)
		}
		l, _ := n.Leadership()
		duty := putProposal("duty", "done")
		duty.PlannedTerm = l.Term
		if _, err := n.Propose(within(t, 10*time.Second), duty); err != nil {
			t.Errorf("a duty beyond the bound: %v", err)
		}
		n.flusher.mu.Unlock()
		eventually(t, "writes are taken again", func() bool {
			_, err := put(within(t, 10*time.Second), n, key(0), "again")
			return err == nil
		})
	})
}
