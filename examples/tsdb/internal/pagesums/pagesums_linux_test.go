package pagesums_test

import (
	"database/sql"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/fstest"

	"modernc.org/sqlite"
	sqlitelib "modernc.org/sqlite/lib"

	"github.com/metasrv/metasrv/examples/tsdb/internal/fulldisk"
	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
	"github.com/metasrv/metasrv/internal/devtools/filedamage"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openDatabase returns a database without checksums. It has the table t, and a small cache.
func openDatabase(t *testing.T, path string) (db *sql.DB, exec func(statement string)) {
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
	return db, exec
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
		_, exec := openDatabase(t, path)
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
	_, exec := openDatabase(t, path)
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
		if err := checkCopy(t, os.DirFS(filepath.Dir(path))); err != nil {
			t.Errorf("after %s: %v", statement, err)
		}
	}
}

// checkCopy returns an error unless a copy of the files has an intact a.db.
func checkCopy(t *testing.T, files fs.FS) error {
	path := filepath.Join(t.TempDir(), "a.db")
	must(t, os.CopyFS(filepath.Dir(path), files))
	db, err := sql.Open("sqlite", path+"?vfs="+pagesums.VFS)
	must(t, err)
	var result string
	err = db.QueryRowContext(t.Context(), "PRAGMA integrity_check").Scan(&result)
	if err == nil && result != "ok" {
		err = errors.New(result)
	}
	return errors.Join(err, db.Close(), pagesums.Verify(t.Context(), path))
}

// SQLite syncs a commit before it extends the index of the log. If the disk has no space for the
// index, SQLite takes the commit back, and later overwrites or deletes its frames.
func TestCommitWithoutSpaceForItsIndexIsNoDamage(t *testing.T) {
	suite.E2E(t)
	fulldisk.RunWithMounts(t, func(t *testing.T) {
		const diskMegabytes = 20
		disk := fulldisk.Mount(t, diskMegabytes)
		path := filepath.Join(disk, "a.db")
		db, exec := openDatabase(t, path)
		must(t, pagesums.Complete(t.Context(), path))
		exec(checkpoint + "PRAGMA cache_size = 10000")
		_ = os.WriteFile(path+"-wal", make([]byte, diskMegabytes<<20), 0o600) // a long log from before a crash fills the disk

		_, err := db.ExecContext(t.Context(), "INSERT INTO t VALUES (zeroblob(17 << 20))")
		if e, ok := errors.AsType[*sqlite.Error](err); !ok || e.Code() != sqlitelib.SQLITE_IOERR_SHMSIZE {
			t.Fatalf("got %v, want no space for the index", err)
		}
		exec(checkpoint)
		must(t, checkCopy(t, os.DirFS(disk)))
	})
}

// A power failure during a checkpoint keeps any subset of the sectors that the checkpoint has
// written, and the earlier or the later size of each file.
func TestPowerFailureDuringACheckpointIsNoDamage(t *testing.T) {
	random := rand.New(rand.NewPCG(seed.ForSingleRun(t), 0))
	dir := t.TempDir()
	_, exec := openDatabase(t, filepath.Join(dir, "a.db"))
	must(t, pagesums.Complete(t.Context(), filepath.Join(dir, "a.db")))
	for _, statement := range []string{
		insertRows + insertRows,
		"UPDATE t SET v = randomblob(9000) WHERE rowid % 2 = 0",
		"DELETE FROM t WHERE rowid < 70; PRAGMA incremental_vacuum",
		insertRows + "DELETE FROM t; PRAGMA incremental_vacuum;" + insertRows,
	} {
		exec(statement)
		before := filedamage.Read(t, dir)
		exec("PRAGMA wal_checkpoint")
		after := filedamage.Read(t, dir)
		for range 4 {
			files := fstest.MapFS{}
			for name := range before {
				files[name] = &fstest.MapFile{Data: mixSectors(random, before[name], after[name])}
			}
			if err := checkCopy(t, files); err != nil {
				t.Errorf("after %s: %v", statement, err)
			}
		}
	}
}

// mixSectors takes the size and each sector from one of two versions of a file.
func mixSectors(random *rand.Rand, versions ...[]byte) []byte {
	const sectorBytes = 512
	mixed := make([]byte, len(versions[random.IntN(len(versions))]))
	for offset := 0; offset < len(mixed); offset += sectorBytes {
		version := versions[random.IntN(len(versions))]
		copy(mixed[offset:min(offset+sectorBytes, len(mixed))], version[min(offset, len(version)):])
	}
	return mixed
}
