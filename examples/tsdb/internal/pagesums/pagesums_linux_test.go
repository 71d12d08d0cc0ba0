package pagesums_test

import (
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	_ "modernc.org/sqlite" // the driver

	"github.com/metasrv/metasrv/examples/tsdb/internal/fulldisk"
	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openDatabase returns a database without checksums. It has the table t, and a small cache.
func openDatabase(t *testing.T, path string) (exec func(statement string)) {
	must(t, errors.Join(pagesums.Register(), os.WriteFile(path, nil, 0o600)))
	db, err := sql.Open("sqlite", path+"?vfs="+pagesums.VFS)
	must(t, err)
	db.SetMaxOpenConns(1)
	t.Cleanup(func() { must(t, db.Close()) })
	exec = func(statement string) {
		t.Helper()
		_, err := db.ExecContext(t.Context(), statement)
		must(t, err)
	}
	exec("PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; PRAGMA cache_size = 10; CREATE TABLE t (v BLOB)")
	return exec
}

const (
	insertRows = "INSERT INTO t WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 50) SELECT randomblob(9000) FROM n;"
	checkpoint = "PRAGMA wal_checkpoint(TRUNCATE);"
)

func TestDatabaseWorksWithoutSpaceForItsChecksums(t *testing.T) {
	suite.E2E(t)
	fulldisk.RunWithMounts(t, func(t *testing.T) {
		disk := fulldisk.Mount(t, 2)
		path := filepath.Join(disk, "a.db")
		exec := openDatabase(t, path)
		exec(insertRows + "PRAGMA wal_checkpoint; UPDATE t SET v = randomblob(9000) WHERE rowid = 1")
		filler := filepath.Join(disk, "filler")
		_ = os.WriteFile(filler, make([]byte, 2<<20), 0o600) // it fills the disk
		if err := pagesums.Complete(t.Context(), path); !errors.Is(err, syscall.ENOSPC) || pagesums.IsComplete(path) {
			t.Fatalf("on a full disk: %v", err)
		}
		exec(checkpoint)
		must(t, os.Remove(filler))
		must(t, errors.Join(pagesums.Complete(t.Context(), path), pagesums.Verify(t.Context(), path)))
	})
}

// A transaction that exceeds the cache rewrites its frames. A crash may follow any statement.
func TestCrashAfterLargeTransactionsIsNoDamage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.db")
	exec := openDatabase(t, path)
	must(t, pagesums.Complete(t.Context(), path))
	for _, statement := range []string{
		"BEGIN;" + insertRows + "UPDATE t SET v = randomblob(9000); COMMIT",
		"BEGIN;" + insertRows + "ROLLBACK",
		"PRAGMA wal_checkpoint",
		"BEGIN;" + insertRows + "ROLLBACK",
		"DELETE FROM t; PRAGMA incremental_vacuum",
		checkpoint,
		"BEGIN;" + insertRows + "DELETE FROM t WHERE rowid < 40; COMMIT",
		checkpoint,
	} {
		exec(statement)
		image := t.TempDir()
		must(t, os.CopyFS(image, os.DirFS(filepath.Dir(path))))
		db, err := sql.Open("sqlite", filepath.Join(image, "a.db")+"?vfs="+pagesums.VFS)
		must(t, err)
		var result string
		err = db.QueryRowContext(t.Context(), "PRAGMA integrity_check").Scan(&result)
		if err := errors.Join(err, db.Close(), pagesums.Verify(t.Context(), filepath.Join(image, "a.db"))); err != nil || result != "ok" {
			t.Errorf("after %s: %q, %v", statement, result, err)
		}
	}
}
