package store_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/fulldisk"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

func TestFullDisk(t *testing.T) {
	suite.E2E(t)
	fulldisk.Run(t, testFullDisk)
}

func testFullDisk(t *testing.T) {
	folder := t.TempDir()
	s := open(t, folder)
	r, err := s.Create(t.Context(), definition(keyed()))
	if err != nil {
		t.Fatal(err)
	}
	row := []store.Write{{ID: []byte("1"), Rows: rowsOf(t, keyed(), []any{"a", int64(1), 1.0})}}

	free := fulldisk.Fill(t)
	_, err = r.Append(t.Context(), 2, row, true, 0)
	if !errors.Is(err, store.ErrDiskNotWritable) || !strings.Contains(err.Error(), "file too large") {
		t.Errorf("a write to a full disk: %v, want the reason", err)
	}
	if err := s.LastDiskError(); !errors.Is(err, store.ErrDiskNotWritable) {
		t.Errorf("the disk is full, Disk returns %v", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	// No replica can be opened now. Open must fail, because a replica that is marked as damaged
	// would not be served later.
	if _, err := store.Open(t.Context(), store.Config{Folder: folder, NodeID: 1}); !errors.Is(err, store.ErrDiskNotWritable) {
		t.Errorf("a start on a full disk: %v, want ErrDiskNotWritable", err)
	}

	free()
	s = open(t, folder)
	if r, err = s.Replica(region); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Append(t.Context(), 2, row, true, 0); err != nil {
		t.Errorf("a write after the disk has space again: %v", err)
	}
}

func TestDiskTakesWritesAgain(t *testing.T) {
	suite.E2E(t)
	fulldisk.Run(t, testDiskTakesWritesAgain)
}

func testDiskTakesWritesAgain(t *testing.T) {
	s := open(t, t.TempDir())
	free := fulldisk.Fill(t)
	if _, err := s.Create(t.Context(), definition(keyed())); !errors.Is(err, store.ErrDiskNotWritable) {
		t.Errorf("a replica on a full disk: %v, want ErrDiskNotWritable", err)
	}
	free()
	for deadline := time.Now().Add(time.Minute); s.ProbeDiskIfFailed() != nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the disk has space again, ProbeDiskIfFailed returns %v", s.ProbeDiskIfFailed())
		}
	}
	if _, err := s.Create(t.Context(), definition(keyed())); err != nil {
		t.Error(err)
	}
}
