package logstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// changingLog calls change once, after a read that finds no entry.
type changingLog struct {
	DB
	change func()
}

func (l *changingLog) GetLog(index uint64, log *raft.Log) error {
	err := l.DB.GetLog(index, log)
	if change := l.change; errors.Is(err, raft.ErrLogNotFound) && change != nil {
		l.change = nil
		change()
	}
	return err
}

func termEntries(term, from, to uint64) (logs []*raft.Log) {
	for i := from; i <= to; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: term, Data: []byte("x")})
	}
	return logs
}

// If the end of the log is replaced during a read, the read returns the new entry or none. An entry
// that stays missing is damage.
func TestEntryIsReplacedWhileItIsRead(t *testing.T) {
	for kind, open := range map[Kind]func(dir string, fail func(error)) (*Store, error){
		Bolt: func(dir string, fail func(error)) (*Store, error) {
			return openBolt(filepath.Join(dir, "raft.db"), fail)
		},
		WAL: func(dir string, fail func(error)) (*Store, error) {
			return openWAL(dir, WALOptions{SegmentBytes: smallSegment, logger: hclog.NewNullLogger()}, fail)
		},
	} {
		t.Run(string(kind), func(t *testing.T) {
			var failure error
			s, err := open(t.TempDir(), func(err error) { failure = err })
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = s.Close() }()
			if err := errors.Join(s.StoreLogs(termEntries(1, 1, 100)), s.DeleteRange(91, 100)); err != nil {
				t.Fatal(err)
			}
			changing := &changingLog{DB: s.db, change: func() {
				if err := s.db.StoreLogs(withChecksums(termEntries(2, 91, 100))); err != nil {
					t.Error(err)
				}
			}}
			s.db = changing
			var entry raft.Log
			if err := s.GetLog(95, &entry); err != nil || entry.Term != 2 || failure != nil {
				t.Errorf("read entry %d of term %d, %v; the member ends with %v", entry.Index, entry.Term, err, failure)
			}
			s.db = &lostEntry{changing, 95}
			if err := s.GetLog(95, &entry); !errors.Is(err, disk.ErrDamaged) || failure == nil {
				t.Errorf("an entry in the middle is missing: %v", err)
			}
		})
	}
}

// lostEntry is a log that lacks one entry.
type lostEntry struct {
	DB
	index uint64
}

func (l *lostEntry) GetLog(index uint64, log *raft.Log) error {
	if index == l.index {
		return raft.ErrLogNotFound
	}
	return l.DB.GetLog(index, log)
}

// raft-wal may close a dropped segment just before a read uses it.
func TestSegmentIsClosedWhileItIsRead(t *testing.T) {
	var closed atomic.Bool
	options := WALOptions{SegmentBytes: smallSegment, logger: hclog.NewNullLogger(), Files: func(files types.VFS) types.VFS {
		return &closingFiles{files, &closed}
	}}
	s, err := openWAL(t.TempDir(), options, func(err error) { t.Errorf("the member ends: %v", err) })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	for from := uint64(1); from < 1000; from += 100 {
		logs := termEntries(1, from, from+99)
		for _, log := range logs {
			log.Data = []byte(strings.Repeat("x", 100))
		}
		if err := s.StoreLogs(logs); err != nil {
			t.Fatal(err)
		}
	}
	closed.Store(true)
	if err := s.GetLog(1, &raft.Log{}); err != nil {
		t.Error(err)
	}
	if closed.Load() {
		t.Error("no segment was closed")
	}
}

// closingFiles are the files of segments. One read fails because its file is closed.
type closingFiles struct {
	types.VFS
	closed *atomic.Bool
}

func (f *closingFiles) OpenReader(dir, name string) (types.ReadableFile, error) {
	file, err := f.VFS.OpenReader(dir, name)
	return &closingFile{file, f.closed}, err
}

func (f *closingFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := f.VFS.Create(dir, name, size)
	return &closingWriter{file, f.closed}, err
}

type closingFile struct {
	types.ReadableFile
	closed *atomic.Bool
}

func (f *closingFile) ReadAt(p []byte, at int64) (int, error) {
	if f.closed.Swap(false) {
		return 0, &fs.PathError{Op: "read", Path: "segment", Err: os.ErrClosed}
	}
	return f.ReadableFile.ReadAt(p, at)
}

type closingWriter struct {
	types.WritableFile
	closed *atomic.Bool
}

func (f *closingWriter) ReadAt(p []byte, at int64) (int, error) {
	return (&closingFile{f.WritableFile, f.closed}).ReadAt(p, at)
}
