package engine

import (
	"database/sql"
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// series joins n copies of a format, which may use the number of the copy and the next number.
func series(format string, n int, separator string) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = fmt.Sprintf(format, i, i+1)
	}
	return strings.Join(parts, separator)
}

func nest(before, core, after string, n int) string {
	return strings.Repeat(before, n) + core + strings.Repeat(after, n)
}

func TestSizeAndDepthLimits(t *testing.T) {
	db := open(t, serveWithLimits(t, newMemoryStore(), StatementLimits{MaxBytes: 1 << 20, MaxDepth: 500}))
	connection := query(t, db, "SELECT CONNECTION_ID()")
	const size, depth = "1153 (08S01): the statement has more than 1048576 bytes (--max-sql-size)", "500 levels deep (--max-sql-depth)"
	for text, want := range map[string]string{
		"1" + strings.Repeat(" ", 17<<20):                                                 size,
		nest("", "1", "+1", 600):                                                          depth,
		"1 /*! " + strings.Repeat("+1", 600) + "*/":                                       depth,
		nest("(", "1", strings.Repeat("+1", 60)+")", 10):                                  depth,
		nest("NOT ", "1", "", 600):                                                        depth,
		nest("'a' ", "'b'", "", 600):                                                      depth,
		nest("", "1", " AND 1", 600):                                                      depth,
		nest("CASE WHEN 0 OR 1 THEN ", "1", " END", 600):                                  depth,
		nest("", "1, 2", " UNION SELECT 1, 2", 11):                                        depth,
		nest("(SELECT ", "1", "+1)", 6):                                                   depth,
		nest("CASE WHEN 1 THEN ", "1", strings.Repeat("+1", 60)+" WHEN 0 THEN 0 END", 10): depth,
		nest("(SELECT ", "1", ")", 11):                                                    depth,
		"1 FROM " + series("t a%[1]d", 12, ","):                                           depth,
		"5--1":                                                                            "a - -1",
		"1 -- one\r+ 1\r":                                                                 "ends in CR",
	} {
		for _, args := range [][]any{nil, {1}} { // with an argument, the statement is prepared
			if _, err := db.Exec("SELECT "+text, args...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%.60q: %v, want %q", text, err, want)
			}
		}
	}
	if _, err := db.Exec("SELECT ?", make([]byte, 33<<20)); err == nil || !strings.Contains(err.Error(), size) {
		t.Errorf("a long parameter: %v", err)
	}
	for _, text := range []string{
		"CASE 0 " + series("WHEN %d THEN %d", 1000, " ") + " END", nest("EXISTS (SELECT ", "1", ")", 20), nest("(SELECT ", "1", " AS a)", 8),
		nest("1 IN (SELECT ", "1", ")", 20), nest("NOT ", "7", "", 400), nest("NOT ", "0", "", 401),
		nest("", "1", "*1", 490), "7 IN (" + series("%[1]d", 5000, ",") + ")", series("7 = %[1]d", 5000, " OR "),
		"'" + strings.Repeat("(''+", 600) + "' > '' -- one\r\n", "@@max_allowed_packet = 1048576", "CONNECTION_ID() = " + connection,
	} {
		if got := query(t, db, "SELECT "+text); got != "1" {
			t.Errorf("%.60q: %s", text, got)
		}
	}
}

func TestLongStatementsWithinLimits(t *testing.T) {
	db := open(t, serveAt(t, newMemoryStore()), "maxAllowedPacket=65536")
	if got := query(t, db, "SELECT LENGTH(?)", make([]byte, 200_000)); got != "200000" {
		t.Errorf("a parameter in several commands has %s bytes", got)
	}
	if got := query(t, db, series("SELECT %[1]d", 200, " UNION ALL ")); got != series("%[1]d", 200, "\n") {
		t.Errorf("a chain of unions: %q", got)
	}
	if got := query(t, db, series("SELECT %[1]d %% 2", 40, " UNION ")+strings.Repeat(" UNION ALL SELECT 1", 40)); got != nest("", "0", "\n1", 41) {
		t.Errorf("a chain of both kinds of union: %q", got)
	}
}

// serveWithLittleMemory returns a client of a server that has 16 MiB to spare, and a table t.
func serveWithLittleMemory(t *testing.T) *sql.DB {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	db := open(t, serveWithLimits(t, newMemoryStore(), StatementLimits{MaxMemory: int64(stats.HeapAlloc+stats.StackInuse) + 16<<20}))
	exec(t, db, "CREATE TABLE t (n BIGINT PRIMARY KEY)")
	exec(t, db, "INSERT INTO t VALUES "+series("(%[1]d)", 1000, ","))
	return db
}

func TestMemoryLimit(t *testing.T) {
	db := serveWithLittleMemory(t)
	const texts = "SELECT CONCAT(a.n, SPACE(500), b.n) s FROM t a, t b"
	for _, statement := range []string{
		"SELECT * FROM t a, t b ORDER BY b.n",
		texts + " ORDER BY 1 LIMIT 1000000000",
		texts + " GROUP BY 1",
		"SELECT '' INTERSECT " + texts,
		"SELECT '' IN (" + texts + ")",
		"SELECT 1 FROM (" + texts + ") x JOIN (" + texts + ") y USING (s)",
		"SELECT RANK() OVER (ORDER BY s) FROM (" + texts + ") x",
		"SELECT GROUP_CONCAT(s) FROM (" + texts + ") x",
		"SELECT JSON_ARRAYAGG(SPACE(500000)) FROM t",
		"SELECT JSON_ARRAYAGG(a.n) OVER (ROWS 5000 PRECEDING) IS NULL FROM t a, t b WHERE b.n < 5",
		"SELECT JSON_PRETTY('" + nest("[", "1", "]", 9000) + "') IS NULL",
		"SELECT SPACE(1000000) FROM t",
		"SELECT " + series("SPACE(1000000 + %[1]d)", 200, ","),
		"SELECT REPLACE(SPACE(20000), ' ', SPACE(20000)) = ''",
		"SELECT REGEXP_REPLACE(SPACE(20000), ' ', SPACE(20000)) = ''",
		"WITH RECURSIVE c(s, n) AS (SELECT 'a', 1 UNION ALL SELECT CONCAT(s, s), n + 1 FROM c WHERE n < 28) SELECT COUNT(*) FROM c",
		"WITH c0 AS (SELECT 1), " + series("c%[2]d AS (SELECT * FROM c%[1]d UNION SELECT * FROM c%[1]d)", 15, ",") + " SELECT * FROM c15",
		nest("SELECT *, * FROM (", "SELECT 1", ") x", 15),
		"SELECT 1 IN (" + strings.Repeat("1,", 1<<20) + "1)",
	} {
		if _, err := db.Exec(statement); err == nil || !strings.Contains(err.Error(), "1037 (HY001)") {
			t.Errorf("%.100s: %v", statement, err)
		}
	}
	exec(t, db, "SELECT CONCAT(a.n, SPACE(2000)) FROM t a, t b WHERE b.n < 50") // 100 MB that stream
	exec(t, db, "SELECT SPACE(500000) REGEXP 'a', JSON_LENGTH(JSON_QUOTE(SPACE(500000)))")
	// The error also arrives after the first rows.
	execFails(t, db, texts+" UNION SELECT ''", "--max-sql-memory")
}

func TestErrorAfterFirstRows(t *testing.T) {
	db := open(t, serveAt(t, newMemoryStore()), "multiStatements=true")
	exec(t, db, "SET @v = 'kept'; CREATE TABLE t (n BIGINT PRIMARY KEY); INSERT INTO t VALUES "+series("(%[1]d)", 1000, ","))
	const failing = "SELECT IF(n = 900, (SELECT n FROM t), 1) FROM (SELECT n FROM t ORDER BY n LIMIT 1000) x WHERE "
	for text, args := range map[string][]any{failing + "1; SET @v = 'changed'": nil, failing + "?": {1}} {
		if rows, err := tryQuery(db, text, args...); rows == "" || err == nil || !strings.Contains(err.Error(), "1242") {
			t.Errorf("%s: %d bytes of rows, %v", text, len(rows), err)
		}
		if got := query(t, db, "SELECT @v"); got != "kept" {
			t.Errorf("after %s, the variable is %s", text, got)
		}
	}
}

func TestCountsInWellKnownBinary(t *testing.T) {
	db := serve(t, newMemoryStore())
	execFails(t, db, "SELECT ST_GEOMFROMWKB(x'0102000000ffffffff"+strings.Repeat("00", 32)+"')", "invalid GIS data")
	const shapes = "GEOMETRYCOLLECTION(POINT(1 2),MULTIPOLYGON(((0 0,0 1,1 1,0 0))))"
	if got := query(t, db, "SELECT ST_ASTEXT(ST_GEOMFROMWKB(ST_ASWKB(ST_GEOMFROMTEXT(?))))", shapes); got != shapes {
		t.Errorf("got %s", got)
	}
}

func TestMemoryOfSessions(t *testing.T) {
	db := serveWithLittleMemory(t)
	for i := range 100 { // a closed statement and a replaced value are free
		query(t, db, fmt.Sprintf("SELECT ? IN (%s%d)", strings.Repeat("1,", 1000), i), 1)
		exec(t, db, "SET @v = SPACE(500000)")
	}
	for i := range 300 { // the cache of a client
		stmt, err := db.Prepare(fmt.Sprintf("SELECT n FROM t WHERE n > ? ORDER BY n LIMIT %d", i))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = stmt.Close() })
	}
	var err error
	for i := 0; i < 1000 && err == nil; i++ {
		_, err = db.Exec(fmt.Sprintf("SET @v%d = SPACE(100000)", i))
	}
	_, errPrepare := db.Exec("SELECT ? IN ("+strings.Repeat("1,", 1000)+"1)", 1)
	for _, err := range []error{err, errPrepare} {
		if err == nil || !strings.Contains(err.Error(), "a quarter of --max-sql-memory") {
			t.Errorf("a full session: %v", err)
		}
	}
}
