package store_test

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
)

// pin reads from a file until unpin is called. Meanwhile, SQLite can't move its write-ahead log
// into the database file. The same happens on a full disk.
func pin(t *testing.T, pattern string) (unpin func()) {
	t.Helper()
	found, err := filepath.Glob(pattern)
	if err != nil || len(found) != 1 {
		t.Fatalf("%s: %q, %v", pattern, found, err)
	}
	db, err := sql.Open("sqlite", found[0]+"?vfs="+pagesums.VFS)
	if err != nil {
		t.Fatal(err)
	}
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	var n int
	if err := tx.QueryRowContext(t.Context(), "SELECT count(*) FROM data").Scan(&n); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := tx.Rollback(); err != nil {
			t.Error(err)
		}
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestFailedCopyKeepsSQLitesLog checks a copy that can't be installed on a full disk. The old
// replica must lose nothing, even if its last writes are only in SQLite's write-ahead log.
func TestFailedCopyKeepsSQLitesLog(t *testing.T) {
	t.Parallel()
	c := startCopied(t, 5, 2)
	data := c.snapshot(t)
	in, err := c.store.ReceiveSnapshot(c.follower)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := in.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := in.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	unpinReplica := pin(t, filepath.Join(c.folder, "region-*.db"))
	unpinCopy := pin(t, filepath.Join(c.folder, "*received*"))
	if _, err := in.Install(t.Context(), 2); err == nil || !strings.Contains(err.Error(), "could not be merged") {
		t.Errorf("a copy whose SQLite log is not merged: %v", err)
	}
	unpinReplica()
	unpinCopy()
	if err := in.Discard(); err != nil {
		t.Error(err)
	}
	if c.follower, err = c.store.Replica(region); err != nil {
		t.Fatal(err)
	}
	c.expect(t, 2)
}
