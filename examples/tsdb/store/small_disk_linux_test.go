package store_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/internal/fulldisk"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// TestCreateOnASmallDisk checks that Create makes a complete replica or none if the disk is almost
// full.
func TestCreateOnASmallDisk(t *testing.T) {
	suite.E2E(t)
	fulldisk.RunWithMounts(t, func(t *testing.T) {
		disk := fulldisk.Mount(t, 2)
		for free := 8 << 10; free <= 400<<10; free += 8 << 10 {
			createWithSpace(t, disk, free)
		}
	})
}

// A conversion for release 04c172bf needs space in proportion to the replica, or names a remedy.
func TestConvertOnASmallDisk(t *testing.T) {
	suite.E2E(t)
	fulldisk.RunWithMounts(t, func(t *testing.T) {
		disk := fulldisk.Mount(t, 32)
		r := create(t, open(t, filepath.Join(disk, "node")), definition(firstVersion(keyed())))
		scrape(t, r, 100, 0, 500)
		flushedSize(t, r)
		convert := func() error { return r.ReadUnchunkedSnapshot(t.Context(), func(io.Reader) error { return nil }) }
		must(t, convert())
		must(t, os.WriteFile(filepath.Join(disk, "filler"), make([]byte, 24<<20), 0o600))
		if err := convert(); err == nil || !strings.Contains(err.Error(), "upgrade that datanode") {
			t.Errorf("on a nearly full disk: %v", err)
		}
	})
}

// createWithSpace creates a replica while the disk has only free bytes left. Then it frees the disk
// and writes to the replica.
func createWithSpace(t *testing.T, disk string, free int) {
	folder := filepath.Join(disk, "node")
	s, err := store.Open(t.Context(), store.Config{Folder: folder, NodeID: 1})
	if err != nil {
		t.Fatal(err)
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(disk, &fs); err != nil {
		t.Fatal(err)
	}
	filler := filepath.Join(disk, "filler")
	if err := os.WriteFile(filler, make([]byte, int(fs.Bavail)*int(fs.Bsize)-free), 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := s.Create(t.Context(), definition(keyed()))
	if e := os.Remove(filler); e != nil {
		t.Fatal(e)
	}
	if err == nil {
		row := []store.Write{{ID: []byte("1"), Rows: rowsOf(t, keyed(), []any{"a", int64(1), 1.0})}}
		if _, err := r.Append(t.Context(), 2, row, true, 0); err != nil {
			t.Errorf("%d bytes free: the replica was made, and can't be written: %v", free, err)
		}
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if err := os.RemoveAll(folder); err != nil {
		t.Fatal(err)
	}
}
