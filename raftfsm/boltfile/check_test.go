package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// The error names a damaged list of free pages.
func TestDamagedListOfFreePagesIsNamed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "some.db")
	db, err := bbolt.Open(path, 0o600, nil) // with the default options, which keep a list
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	meta, err := parseMetaPage(data, 0)
	if err != nil {
		t.Fatal(err)
	}
	data[meta.freelist*meta.pageSize+8] = leafFlag
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	const want = "is not the list of free pages: its type is 2."
	if err := Check(path); !errors.Is(err, disk.ErrDamaged) || !strings.Contains(err.Error(), want) {
		t.Errorf("checked with %v; want that a page %s", err, want)
	}
}

// bbolt creates a file with four pages: two meta pages, the list of free pages and the root. If a
// power cut left only some of them, the file is created again. A file with transactions is damaged,
// and stays as it is.
func TestUnfinishedFileIsMadeAnew(t *testing.T) {
	fileAfter := func(transactions int) []byte {
		path := filepath.Join(t.TempDir(), "some.db")
		db, err := bbolt.Open(path, 0o600, Options())
		if err != nil {
			t.Fatal(err)
		}
		for range transactions {
			err = errors.Join(err, db.Update(func(*bbolt.Tx) error { return nil }))
		}
		if err := errors.Join(err, db.Close()); err != nil {
			t.Fatal(err)
		}
		data, err := os.ReadFile(path)
		if err != nil || len(data) != 4*os.Getpagesize() {
			t.Fatalf("a file of %d bytes, %v", len(data), err)
		}
		return data
	}
	page := os.Getpagesize()
	for _, c := range []struct {
		name         string
		transactions int
		has          []int // the pages that were written
		pages        int   // the length of the file
		damaged      bool
	}{
		{"all pages", 0, []int{0, 1, 2, 3}, 4, false},
		{"the meta pages, and the file has not grown further", 0, []int{0, 1}, 2, false},
		{"the meta pages", 0, []int{0, 1}, 4, false},
		{"all but the root", 0, []int{0, 1, 2}, 4, false},
		{"all but the first meta page", 0, []int{1, 2, 3}, 4, false},
		{"all but the first meta page, after transactions", 2, []int{1, 2, 3}, 4, true},
		{"all but the root, after transactions", 2, []int{0, 1, 2}, 4, true},
	} {
		whole, data := fileAfter(c.transactions), make([]byte, c.pages*page)
		for _, i := range c.has {
			copy(data[i*page:], whole[i*page:(i+1)*page])
		}
		path := filepath.Join(t.TempDir(), "state.db")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		db, err := Open(path)
		if err == nil {
			err = db.Close()
		}
		if errors.Is(err, disk.ErrDamaged) != c.damaged || err != nil && !c.damaged {
			t.Errorf("%s: opened with %v", c.name, err)
		}
		if left, err := os.ReadFile(path); c.damaged && !bytes.Equal(left, data) {
			t.Errorf("%s: the file was changed, %v", c.name, err)
		}
	}
}

// A meta page lies within one sector. So a power cut leaves the old page or the new one.
func TestMetaPagesFitASector(t *testing.T) {
	if metaStart+metaSize > 512 {
		t.Errorf("a meta page ends at byte %d", metaStart+metaSize)
	}
	// An unfinished file is created again. A file that was used and has lost its end is damaged.
	path := filepath.Join(t.TempDir(), "raft.db")
	for _, content := range [][]byte{make([]byte, 4*4096), make([]byte, 4096)} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := Check(path, "logs"); err != nil {
			t.Errorf("a file of %d zeros that bbolt was making: %v", len(content), err)
		}
	}
	head := make([]byte, 4096)
	binary.NativeEndian.PutUint32(head[metaStart:], magic)
	if err := os.WriteFile(path, head, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Check(path, "logs"); err == nil || !strings.Contains(err.Error(), "it has no readable meta page") {
		t.Errorf("a page with a wrong checksum was taken (error: %v)", err)
	}
}
