package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
)

const walEntries = 20

// walOf creates a log in which each entry is a batch. It returns the folder that a killed process
// leaves, and the last segment.
func walOf(t *testing.T) (dir, tail string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "wal")
	log, err := openWALForTest(dir)
	if err != nil {
		t.Fatal(err)
	}
	for i := uint64(1); i <= walEntries; i++ {
		if err := log.StoreLog(&raft.Log{Index: i, Term: 1, Data: walData(i)}); err != nil {
			t.Fatal(err)
		}
	}
	open := dir
	dir = disktest.CopyFolder(t, open)
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	segments, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(segments) != 1 {
		t.Fatalf("segments %v, %v", segments, err)
	}
	return dir, segments[0]
}

func walData(i uint64) []byte {
	random := rand.New(rand.NewPCG(i, 1))
	b := make([]byte, 100+random.IntN(200))
	for j := range b {
		b[j] = byte(random.Uint32())
	}
	return b
}

func openWALForTest(dir string) (*Store, error) {
	return openWAL(dir, WALOptions{SegmentBytes: 64 << 10, logger: hclog.NewNullLogger()}, func(error) {})
}

// written returns the end of the batches in a segment, and the beginning of the last one.
func written(t *testing.T, data []byte) (end, last int) {
	t.Helper()
	offset := walFileHeaderBytes
	for range walEntries {
		last = offset
		_, n := parseFrameHeader(data[offset:])
		offset += walFrameHeaderBytes + (int(n)+7)&^7 + walFrameHeaderBytes
	}
	if binary.LittleEndian.Uint64(data[offset:]) != 0 {
		t.Fatal("something stands behind the last batch")
	}
	return offset, last
}

// readWAL opens a log and reads all entries. It returns the last index.
func readWAL(dir string) (lastEntry uint64, err error) {
	log, err := openWALForTest(dir)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	if lastEntry, err = log.LastIndex(); err != nil {
		return 0, err
	}
	for i := uint64(1); i <= lastEntry; i++ {
		var entry raft.Log
		if err := log.GetLog(i, &entry); err != nil {
			return 0, err
		}
		if string(entry.Data) != string(walData(i)) {
			return 0, fmt.Errorf("entry %d is another one", i)
		}
	}
	return lastEntry, nil
}

// A crash may interrupt the last write, which was not acknowledged. All earlier entries stay. The
// remains of the write are removed, because after a shorter write they would look like the end of
// the log.
func TestCutWriteOfWALIsDropped(t *testing.T) {
	random := disktest.NewRand(t)
	whole, tail := walOf(t)
	for range 50 {
		dir := disktest.CopyFolder(t, whole)
		tail := filepath.Join(dir, filepath.Base(tail))
		data, err := os.ReadFile(tail)
		if err != nil {
			t.Fatal(err)
		}
		end, last := written(t, data)
		clear(data[last+random.IntN(end-last):])
		if err := os.WriteFile(tail, data, 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := readWAL(dir)
		if err != nil || got < walEntries-1 {
			t.Fatalf("the log ends at %d, %v; want %d", got, err, walEntries-1)
		}
		if data, err = os.ReadFile(tail); err != nil || got < walEntries && !disk.AllZero(data[last:]) {
			t.Fatalf("the remains of the write are still there, %v", err)
		}
	}
}

// Rule 1: damage never silently removes an entry before the last write. raft-wal alone would end
// the log at the damage.
func TestDamagedWALIsRefused(t *testing.T) {
	random := disktest.NewRand(t)
	refused := 0
	whole, tail := walOf(t)
	for range 300 {
		dir := disktest.CopyFolder(t, whole)
		tail := filepath.Join(dir, filepath.Base(tail))
		data, err := os.ReadFile(tail)
		if err != nil {
			t.Fatal(err)
		}
		end, _ := written(t, data)
		at := random.IntN(end)
		data[at] ^= 1 << random.IntN(8)
		if err := os.WriteFile(tail, data, 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := readWAL(dir)
		switch {
		case errors.Is(err, disk.ErrDamaged):
			refused++
		case err != nil:
			t.Fatalf("byte %d flipped: %v, want ErrDamaged", at, err)
		case got < walEntries-1:
			t.Fatalf("byte %d of %d flipped: the log silently ends at %d of %d", at, end, got, walEntries)
		}
	}
	if refused < 200 {
		t.Errorf("only %d of 300 damaged logs were refused", refused)
	}
}

func TestEmptyListOfSegmentsIsRefused(t *testing.T) {
	dir, _ := walOf(t)
	path := filepath.Join(dir, "wal-meta.db")
	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first attempt does not change the file
		if _, err := openWALForTest(dir); !errors.Is(err, disk.ErrDamaged) || !strings.Contains(err.Error(), "it is empty") {
			t.Errorf("an empty list of segments: %v", err)
		}
	}
}

func TestWALWithoutItsListOfSegmentsIsRefused(t *testing.T) {
	dir, tail := walOf(t)
	if err := os.Remove(filepath.Join(dir, "wal-meta.db")); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first attempt does not create the file
		if _, err := openWALForTest(dir); !errors.Is(err, disk.ErrDamaged) || !strings.Contains(err.Error(), "wal-meta.db is missing") {
			t.Errorf("a log without its list of segments: %v", err)
		}
	}
	if _, err := os.Stat(tail); err != nil {
		t.Errorf("the entries were removed: %v", err)
	}
}
