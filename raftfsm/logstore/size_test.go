package logstore

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// sizedDisk is a log without content. Its disk takes time for each entry and each byte.
type sizedDisk struct {
	DB
	first, last   uint64
	entry, bytes  time.Duration
	longest, hang time.Duration
}

func (d *sizedDisk) take(by time.Duration) {
	d.longest = max(d.longest, by)
	time.Sleep(by + d.hang)
}

func (d *sizedDisk) FirstIndex() (uint64, error) { return d.first, nil }
func (d *sizedDisk) LastIndex() (uint64, error)  { return d.last, nil }

func (d *sizedDisk) StoreLogs(logs []*raft.Log) error {
	size := 0
	for _, log := range logs {
		size += len(log.Data)
	}
	d.take(time.Duration(size) * d.bytes)
	return nil
}

func (d *sizedDisk) DeleteRange(first, last uint64) error {
	d.take(time.Duration(last-first+1) * d.entry)
	if first <= d.first {
		d.first = last + 1
	} else {
		d.last = first - 1
	}
	return nil
}

// Appends wait while entries are dropped, so no single drop may take long.
func TestFrontIsDroppedInSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const last = 100_000
		d := &sizedDisk{first: 1, last: last + 1000, entry: 100 * time.Microsecond}
		s := &Store{dropLock: disk.NewLock(), db: d, wrapWrite: func(write func() error) error { return write() }, stateIndexes: func() (uint64, uint64) { return last, last }, fail: func(err error) { t.Error(err) }}
		if err := s.DeleteRange(1, last); err != nil {
			t.Fatal(err)
		}
		if d.first != last+1 {
			t.Errorf("the log begins at entry %d", d.first)
		}
		if d.longest > 200*time.Millisecond {
			t.Errorf("appends waited %s", d.longest)
		}
	})
}

// The time limit of a call to the disk depends on its size. A disk that hangs still stops the
// member.
func TestLargeWritesGetTime(t *testing.T) {
	for name, write := range map[string]func(s *Store) error{
		"32 entries of 4 MB": func(s *Store) error {
			logs, data := termEntries(1, 1, 32), make([]byte, 4<<20)
			for _, log := range logs {
				log.Data = data
			}
			return s.StoreLogs(logs)
		},
		"emptying a log of 100000 entries": func(s *Store) error {
			s.resetExpected.Store(true)
			return s.DeleteRange(1, 100_000)
		},
	} {
		t.Run(name, func(t *testing.T) {
			for hang, ends := range map[time.Duration]bool{0: false, 10 * time.Minute: true} {
				synctest.Test(t, func(t *testing.T) {
					var failure atomic.Pointer[error]
					fail := func(err error) { failure.Store(&err) }
					watch := disk.NewWatchdog(8*time.Second, fail)
					go watch.Run(t.Context())
					d := &sizedDisk{first: 1, last: 100_000, entry: 200 * time.Microsecond, bytes: time.Second / (8 << 20), hang: hang}
					s := &Store{dropLock: disk.NewLock(), db: d, wrapWrite: func(write func() error) error { return write() }, stateIndexes: func() (uint64, uint64) { return 0, 100_000 }, fail: fail, watchdog: watch}
					if err := write(s); err != nil {
						t.Error(err)
					}
					if ended := failure.Load() != nil; ended != ends {
						t.Errorf("a disk that needs %s and hangs for %s: the member ends: %v, want %v", d.longest, hang, ended, ends)
					}
				})
			}
		})
	}
}
