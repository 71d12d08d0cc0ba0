package engine

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/metasrv/metasrv"
)

// queryCase is a query and its result in MySQL 8.
type queryCase struct{ query, want string }

func checkResults(t *testing.T, db *sql.DB, cases []queryCase) {
	t.Helper()
	for _, a := range cases {
		if got := query(t, db, a.query); got != a.want {
			t.Errorf("%s:\n got %q\nwant %q", a.query, got, a.want)
		}
	}
}

// failure is a query that must fail. The error must have the given code and contain the given text.
type failure struct {
	query string
	code  uint16
	says  string
}

func checkRefusals(t *testing.T, db *sql.DB, refusals []failure) {
	t.Helper()
	for _, r := range refusals {
		got, err := tryQuery(db, r.query)
		e, ok := errors.AsType[*mysql.MySQLError](err)
		if !ok || e.Number != r.code || !strings.Contains(e.Message, r.says) {
			t.Errorf("%s: %q, %v; want error %d with %q", r.query, got, err, r.code, r.says)
		}
	}
}

// TestValuesThatTheEngineGetsWrong checks expressions for which the engine alone returns wrong
// values. The results must be the same as in MySQL 8, or errors.
func TestValuesThatTheEngineGetsWrong(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (ts DATETIME(6) NOT NULL, host VARCHAR(10) NOT NULL, PRIMARY KEY (host, ts))")
	exec(t, db, "INSERT INTO m VALUES ('2026-08-02 00:59:50','a'),('2026-08-02 01:00:00','b')")
	checkResults(t, db, []queryCase{
		{"SELECT 299.0 DIV 300, 7 DIV 2, -7.5 DIV 2, 7.0e0 DIV 2, 7 DIV 0.0, NULL DIV 1.0", "0|3|-3|3|NULL|NULL"},
		// Grafana generates this from $__timeGroup(ts,'1h').
		{"SELECT UNIX_TIMESTAMP(ts) DIV 3600*3600 AS hour, count(*) FROM m GROUP BY hour ORDER BY hour", "1785628800|1\n1785632400|1"},
		{"SELECT (SELECT max(UNIX_TIMESTAMP(ts) DIV 3600) FROM m)", "496009"},
		{"SELECT host FROM m WHERE ts > 20260802005955", "b"},
		{"SELECT host FROM m WHERE 20260802005955 > ts", "a"},
		{"SELECT host FROM m WHERE ts BETWEEN 20260802 AND 20260802005959", "a"},
		{"SELECT host FROM m WHERE ts IN (20260802010000, '2026-01-01')", "b"},
		{"SELECT host FROM m WHERE ts > 0 ORDER BY host", "a\nb"},
		{"SELECT host, CASE ts WHEN 20260802010000 THEN 'x' ELSE 'y' END FROM m ORDER BY host", "a|y\nb|x"},
		{"SELECT host FROM m WHERE TIME(ts) = '00:59:50'", "a"},
		{"SELECT host FROM m WHERE '01:00' <= TIME(ts)", "b"},
		{"SELECT host FROM m WHERE TIME(ts) BETWEEN '00:30' AND 5959 AND TIME(ts) IN ('00:59:50', 1)", "a"},
		{"SELECT host FROM m WHERE TIME(ts) > TIME('2026-01-01 00:59:55')", "b"},
		{"SELECT host FROM m WHERE (host, 1) = ('a', 1) AND (host, 1) IN (('a', 1), ('b', 2))", "a"},
		{"SELECT host FROM m WHERE ts > FROM_UNIXTIME(1785632399)", "b"},
	})
	for _, q := range []string{
		"SELECT host FROM m WHERE ts > UNIX_TIMESTAMP('2026-08-02')", "SELECT host FROM m WHERE ts > 1785628800", "SELECT host FROM m WHERE ts = 20261302",
	} {
		if got, err := tryQuery(db, q); err == nil || !strings.Contains(err.Error(), "FROM_UNIXTIME") {
			t.Errorf("%s: %q, %v; want an error that names FROM_UNIXTIME", q, got, err)
		}
	}
}

// TestInfinity checks that a result that is not a finite number is an error and causes no panic.
func TestInfinity(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (ts DATETIME PRIMARY KEY, v DOUBLE)")
	exec(t, db, "INSERT INTO m VALUES ('2026-08-02', 1e308)")
	for _, q := range []string{"SELECT (v*10) DIV 2 FROM m", "SELECT 2 DIV (v*10) FROM m", "SELECT ts > v*10 FROM m"} {
		if got, err := tryQuery(db, q); err == nil || strings.Contains(err.Error(), "panic") {
			t.Errorf("%s: %q, %v; want an error that says why", q, got, err)
		}
	}
}

// TestSessionsWithoutTransactions checks the statements that SQLAlchemy and mysql-connector send
// around their queries.
func TestSessionsWithoutTransactions(t *testing.T) {
	db := serve(t, newMemoryStore())
	db.SetMaxOpenConns(1)
	for _, statement := range []string{
		"ROLLBACK", "COMMIT", "SET AUTOCOMMIT = 0", "SET @@session.autocommit = OFF", "SET time_zone='SYSTEM'", "SET time_zone='Etc/UTC'",
		"CREATE TABLE m (id INT PRIMARY KEY)", "INSERT INTO m VALUES (1)", "COMMIT", "ROLLBACK",
	} {
		exec(t, db, statement)
	}
	if zone := query(t, db, "SELECT @@time_zone"); zone != "+00:00" {
		t.Errorf("the time zone is %s", zone)
	}
	exec(t, db, "INSERT INTO m VALUES (2)")
	if _, err := db.Exec("ROLLBACK"); err == nil || !strings.Contains(err.Error(), "1235") {
		t.Errorf("a ROLLBACK of what is stored: %v, want error 1235", err)
	}
	exec(t, db, "SET autocommit=1")
	exec(t, db, "INSERT INTO m VALUES (3)")
	exec(t, db, "ROLLBACK")
	if _, err := db.Exec("SELECT nothing FROM m"); err == nil || !strings.Contains(err.Error(), "1054") {
		t.Errorf("an unknown column: %v, want error 1054", err)
	}
}

// TestRollbackBehindAFailedWrite checks ROLLBACK with autocommit. There is nothing to undo, even
// after a failed write. Many libraries send a ROLLBACK in that case.
func TestRollbackBehindAFailedWrite(t *testing.T) {
	store := newMemoryStore()
	db := serve(t, store)
	db.SetMaxOpenConns(1)
	exec(t, db, "CREATE TABLE m (id INT PRIMARY KEY)")
	store.mu.Lock()
	store.writeErr = metasrv.ErrOutcomeUnknown.With("no response")
	store.mu.Unlock()
	execFails(t, db, "INSERT INTO m VALUES (1)", "no response")
	exec(t, db, "ROLLBACK")
	exec(t, db, "SET autocommit=0")
	execFails(t, db, "INSERT INTO m VALUES (1)", "no response")
	execFails(t, db, "ROLLBACK", "ROLLBACK can't take back")
}

// TestShownTablesCanBeCreated checks that the output of SHOW CREATE TABLE is a valid statement that
// creates the same table.
func TestShownTablesCanBeCreated(t *testing.T) {
	db := serve(t, newMemoryStore())
	var days []string
	for day := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC); len(days) < 730; day = day.AddDate(0, 0, 1) {
		days = append(days, fmt.Sprintf("PARTITION day_%s VALUES LESS THAN ('%s')", day.Format("20060102"), day.Format(time.DateOnly)))
	}
	days = append(days, "PARTITION later VALUES LESS THAN (MAXVALUE)")
	for _, create := range []string{
		`CREATE TABLE t (k VARBINARY(10) COMMENT 'it''s a \\ "key"', PRIMARY KEY (k)) COMMENT 'it''s \\ one\\' PARTITION BY RANGE COLUMNS (k)
			(PARTITION p0 VALUES LESS THAN ('m'), PARTITION p1 VALUES LESS THAN (x'ff00'), PARTITION p2 VALUES LESS THAN (MAXVALUE))`,
		"CREATE TABLE t (ts DATETIME PRIMARY KEY) PARTITION BY RANGE COLUMNS (ts) (" + strings.Join(days, ", ") + ")",
	} {
		exec(t, db, create)
		shown := strings.TrimPrefix(query(t, db, "SHOW CREATE TABLE t"), "t|")
		exec(t, db, "DROP TABLE t")
		exec(t, db, shown)
		if again := strings.TrimPrefix(query(t, db, "SHOW CREATE TABLE t"), "t|"); again != shown {
			t.Errorf("shown as\n%s\nand created from that as\n%s", shown, again)
		}
		if count := strings.Count(shown, "VALUES LESS THAN"); count != strings.Count(create, "VALUES LESS THAN") || strings.Contains(shown, "`p730`") {
			t.Errorf("%d partitions are shown:\n%.2000s", count, shown)
		}
		exec(t, db, "DROP TABLE t")
	}
}

// TestJoinsOfTablesWithTheSameName checks joins of tables with the same name. The engine
// distinguishes the tables of a join only by their names.
func TestJoinsOfTablesWithTheSameName(t *testing.T) {
	db := serve(t, newMemoryStore())
	for _, statement := range []string{
		"CREATE DATABASE other", "CREATE TABLE m (n BIGINT PRIMARY KEY)", "CREATE TABLE other.m (n BIGINT PRIMARY KEY)",
		"INSERT INTO m VALUES (1), (2)", "INSERT INTO other.m VALUES (1), (3)",
	} {
		exec(t, db, statement)
	}
	checkResults(t, db, []queryCase{
		{"SELECT m.n, o.n FROM m, other.m o WHERE m.n = 2 OR o.n = 3 ORDER BY m.n, o.n", "1|3\n2|1\n2|3"},
	})
	checkRefusals(t, db, []failure{
		{"SELECT public.m.n, other.m.n FROM m, other.m WHERE public.m.n = 2 OR other.m.n = 3", 1235, "AS a"},
	})
}
