package logstore

import (
	"errors"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// refuseWrite returns the error of a write to a full disk.
func refuseWrite() error { return *noSpaceTo("write") }

// gatedLog is a log that calls before for each write.
type gatedLog struct {
	DB
	writes atomic.Int32
	before atomic.Pointer[func() error]
}

func (g *gatedLog) StoreLogs(logs []*raft.Log) error {
	g.writes.Add(1)
	if before := g.before.Load(); before != nil {
		if err := (*before)(); err != nil {
			return err
		}
	}
	return g.DB.StoreLogs(logs)
}

// logOfALeader opens the log of a metasrv leader. Its writes call before.
func logOfALeader(t *testing.T, before func() error) (*Store, *gatedLog) {
	t.Helper()
	s, err := openBolt(filepath.Join(t.TempDir(), "raft.db"), func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	log := &gatedLog{DB: s.db}
	log.before.Store(&before)
	s.db = log
	leads := func() bool { return true }
	s.isLeader.Store(&leads)
	return s, log
}

// A member has its entries on its disk before it does anything else. Otherwise it could vote or
// acknowledge entries with a log that a crash makes shorter.
func TestLaterWritesWaitForThoseOfALeader(t *testing.T) {
	for name, call := range map[string]func(*Store) error{
		"term":  func(s *Store) error { return s.SetUint64(KeyCurrentTerm, 2) },
		"vote":  func(s *Store) error { return s.Set(keyLastVoteCand, []byte("b")) },
		"entry": func(s *Store) error { return s.StoreLog(&raft.Log{Index: 2, Term: 1, Type: raft.LogNoop}) },
		"close": (*Store).Close,
		"end":   func(s *Store) error { return s.DeleteRange(1, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				writing := make(chan error)
				s, log := logOfALeader(t, func() error { return <-writing })
				defer s.Close()
				if err := s.StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("a")}); err != nil {
					t.Fatal(err)
				}
				var entry raft.Log
				if err := s.GetLog(1, &entry); err != nil || string(entry.Data) != "a" || entry.Extensions != nil {
					t.Errorf("while it is written the entry is %+v: %v", entry, err)
				}
				var done atomic.Bool
				called := make(chan error, 1)
				go func() {
					err := call(s)
					done.Store(true)
					called <- err
				}()
				synctest.Wait()
				if done.Load() || log.writes.Load() != 1 {
					t.Error("it did not wait")
				}
				log.before.Store(nil)
				writing <- nil
				if err := <-called; err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// After an install the log is emptied, even if an entry waits for space. Otherwise a gap would
// follow that entry.
func TestResetWaitsForARefusedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, log := logOfALeader(t, refuseWrite)
		defer s.Close()
		s.disk = disk.NewSpace("a", t.TempDir(), 0, slog.New(slog.DiscardHandler))
		s.disk.Measure(time.Now())
		if err := s.StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		last, err := s.LastIndex() // as raft does
		if err != nil || last != 1 {
			t.Errorf("the log ends at %d: %v", last, err)
		}
		if err := s.DeleteRange(1, last); !errors.Is(err, metasrv.ErrDiskFull) {
			t.Errorf("the entry is dropped while it waits for space: %v", err)
		}
		s.stateIndexes = func() (uint64, uint64) { return 1, 1 }
		s.ExpectReset()
		emptied := make(chan error, 1)
		go func() { emptied <- s.DeleteRange(1, last) }()
		synctest.Wait()
		log.before.Store(nil)
		time.Sleep(2 * disk.MeasureInterval)
		s.disk.Measure(time.Now())
		if err := <-emptied; err != nil {
			t.Error(err)
		}
		if last, err = s.LastIndex(); err != nil || last != 0 {
			t.Errorf("the log ends at %d after it was emptied: %v", last, err)
		}
	})
}
