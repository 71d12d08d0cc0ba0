package logstore

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// memoryLog is a log without files.
type memoryLog struct{ *raft.InmemStore }

func (memoryLog) Close() error { return nil }

func TestLogKeepsWhatTheCheckpointLacks(t *testing.T) {
	for _, c := range []struct {
		name             string
		flushed, applied uint64
		first, last      uint64
		refused, reset   bool
	}{
		{"what the checkpoint has", 50, 80, 1, 50, false, false},
		{"one entry more", 50, 80, 1, 51, true, false},
		{"all of the state", 50, 80, 1, 80, true, false},
		{"uncommitted entries at the end", 50, 80, 81, 100, false, false},
		{"executed entries at the end", 50, 80, 80, 100, true, false},
		{"entries at the end that the checkpoint has", 80, 80, 60, 100, true, false},
		{"everything", 80, 80, 1, 100, true, false},
		{"everything, after an install", 100, 100, 1, 100, false, true},
		{"more than the state has, after an install", 80, 80, 1, 100, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var failed error
			store := &Store{
				dropLock: disk.NewLock(), db: memoryLog{raft.NewInmemStore()},
				stateIndexes: func() (uint64, uint64) { return c.flushed, c.applied },
				wrapWrite:    func(write func() error) error { return write() },
				fail:         func(err error) { failed = err },
			}
			for i := uint64(1); i <= 100; i++ {
				if err := store.StoreLog(&raft.Log{Index: i, Term: 1}); err != nil {
					t.Fatal(err)
				}
			}
			if c.reset {
				store.ExpectReset()
			}
			err := store.DeleteRange(c.first, c.last)
			if refused := err != nil; refused != c.refused {
				t.Errorf("DeleteRange(%d, %d) with flushed %d, applied %d: %v", c.first, c.last, c.flushed, c.applied, err)
			}
			// If the front can't be dropped yet, it stays. If executed entries at the end are
			// truncated, the member stops.
			if overruled := c.refused && c.last == 100; (failed != nil) != overruled {
				t.Errorf("the member failed with %v", failed)
			}
		})
	}
}

// After a metasrv leader has truncated the end of the log, raft still uses the old length until the
// new entries are stored. It may then drop the front up to the end of the log. That is no attempt
// to truncate executed entries.
func TestFrontIsDroppedWhileTheEndIsReplaced(t *testing.T) {
	for _, from := range []uint64{1, 81} { // 81: after an install, all later entries are truncated
		store := &Store{
			dropLock: disk.NewLock(), db: memoryLog{raft.NewInmemStore()},
			stateIndexes: func() (uint64, uint64) { return 80, 80 },
			fail:         func(err error) { t.Errorf("the member failed: %v", err) },
			wrapWrite:    func(write func() error) error { return write() },
		}
		for i := from; i <= 100; i++ {
			if err := store.StoreLog(&raft.Log{Index: i, Term: 1}); err != nil {
				t.Fatal(err)
			}
		}
		if err := store.DeleteRange(81, 100); err != nil {
			t.Fatal(err)
		}
		first, err := store.FirstIndex()
		if err != nil {
			t.Fatal(err)
		}
		if err := store.DeleteRange(first, 80); err != nil && !errors.Is(err, errDeleteRefused) {
			t.Error(err)
		}
	}
}

func TestLogAndCheckpointMustMatch(t *testing.T) {
	logOf := func(first, last uint64) *Store {
		s, err := newStore(memoryLog{raft.NewInmemStore()}, "log", func(err error) { t.Error(err) })
		if err != nil {
			t.Fatal(err)
		}
		_ = s.SetUint64(KeyCurrentTerm, 1)
		for i := first; i <= last && last > 0; i++ {
			_ = s.StoreLog(&raft.Log{Index: i, Term: 1})
		}
		return s
	}
	if err := logOf(1, 10).Reconcile(5, 1); err != nil {
		t.Errorf("log 1 to 10, checkpoint at 5: %v", err)
	}
	if err := logOf(7, 10).Reconcile(5, 1); err == nil || !strings.Contains(err.Error(), "Entries are missing") {
		t.Errorf("log 7 to 10, checkpoint at 5: entry 6 is missing and nobody noticed (error: %v)", err)
	}
	behind := logOf(1, 10)
	if err := behind.Reconcile(20, 1); err != nil {
		t.Errorf("log 1 to 10, checkpoint at 20: %v", err)
	}
	if last, _ := behind.LastIndex(); last != 0 {
		t.Errorf("a log that ends before the checkpoint still ends at %d", last)
	}
	overruled := logOf(1, 10)
	if err := overruled.Reconcile(5, 2); err != nil {
		t.Errorf("log 1 to 10 of term 1, checkpoint at 5 of term 2: %v", err)
	}
	if last, _ := overruled.LastIndex(); last != 0 {
		t.Errorf("a log that was overruled before the end of the checkpoint still ends at %d", last)
	}
}
