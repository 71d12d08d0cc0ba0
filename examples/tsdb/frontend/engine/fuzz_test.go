package engine

import (
	"errors"
	"strings"
	"testing"

	"github.com/dolthub/go-mysql-server/sql"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"
	"github.com/go-sql-driver/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/syntax"
)

// checkRefusal fails the test if err is a panic or a lost connection.
func checkRefusal(t *testing.T, err error) {
	t.Helper()
	if e, ok := errors.AsType[*mysql.MySQLError](err); err != nil && (!ok || e.Number != 1064 && strings.Contains(e.Message, "caught panic")) {
		t.Fatal(err)
	}
}

// FuzzStatement checks that the steps around the engine's parser don't panic. It runs no statement.
func FuzzStatement(f *testing.F) {
	f.Add("WITH c AS (SELECT DATE '2026-01-31' d, 'a\\_' höhe) SELECT d, RANK() OVER w r FROM c GROUP BY 1 HAVING r WINDOW w AS (ORDER BY d) -- x")
	f.Add("SELECT (1, 2) IN ((1, 2)), CAST(a AS CHAR(2)), NOW() - INTERVAL 1 DAY FROM (VALUES ROW(1)) v UNION SELECT /*! 1 */ ORDER BY 1")
	f.Add("CREATE TABLE t (a INT) PARTITION ON COLUMNS (a) (a < 1, a >= 1)")
	f.Add("LOCK TABLES t READ LOCAL, u WRITE")
	f.Add("SHOW KEYS FROM t WHERE a > ANY (SELECT 1)")
	f.Add("SET time_zone = 'SYSTEM', @a = 1")
	f.Fuzz(func(t *testing.T, text string) {
		cost := syntax.Measure(text, 100)
		if cost.Depth < 1 || cost.Bytes < int64(len(text)) {
			t.Fatalf("the cost is %+v", cost)
		}
		if cost.Depth <= 100 {
			stmt, _, _, err := parser{Parser: sql.NewMysqlParser()}.ParseWithOptions(t.Context(), text, ';', true, ast.ParserOptions{})
			if (stmt == nil) == (err == nil) {
				t.Fatalf("the statement is %T, and the error %v", stmt, err)
			}
		}
	})
}

// FuzzTableOptions checks that a table with any comment and partitions is refused, or can be
// created again from SHOW CREATE TABLE.
func FuzzTableOptions(f *testing.F) {
	f.Add("ttl=1d12h, time_index=ts", "ON COLUMNS (a, b) (a < 10, a >= 10 AND b < 'm', 10 <= a AND (b = 'm' OR b > 'm'))")
	f.Add("replicas=1 max_wcu_per_second=10", "BY RANGE COLUMNS (a, b) (PARTITION p VALUES LESS THAN (-1, 'm'), PARTITION q VALUES LESS THAN (MAXVALUE))")
	f.Add("merge_mode=last_row", "BY KEY (ts) PARTITIONS 2")
	db := serve(f, newMemoryStore())
	f.Fuzz(func(t *testing.T, comment, partitions string) {
		exec(t, db, "DROP TABLE IF EXISTS t")
		_, err := db.Exec("CREATE TABLE t (a INT, b VARCHAR(9), ts DATETIME, PRIMARY KEY (a, b, ts)) COMMENT " +
			ast.String(ast.NewStrVal([]byte(strings.ToValidUTF8(comment, "")))) + " PARTITION " + strings.ToValidUTF8(partitions, ""))
		if checkRefusal(t, err); err == nil {
			shown := strings.TrimPrefix(query(t, db, "SHOW CREATE TABLE t"), "t|")
			exec(t, db, "DROP TABLE t")
			exec(t, db, shown)
		}
	})
}

// FuzzTimes checks that any time, interval, format, zone and JSON path is answered or refused.
func FuzzTimes(f *testing.F) {
	forms := []struct{ call, a, b string }{
		{"TIMESTAMP(?, ?)", "2026-01-31T23:59:59.5+01:00", "-1 10:00:00.25"},
		{"? + INTERVAL (?) SECOND", "20260131", "1.5"},
		{"? - INTERVAL (?) MONTH", "2026-01-31", "-13"},
		{"STR_TO_DATE(?, ?)", "31 January 2026 11:59:59.5 PM", "%d %M %Y %h:%i:%s.%f %p"},
		{"DATE_FORMAT(?, ?)", "2026-01-31", "%X %V %D %r %%"},
		{"CONVERT_TZ(?, '+00:00', ?)", "2026-01-31 00:00", "-05:30"},
		{"JSON_EXTRACT(?, ?)", `{"a": [1, {"b": 2}]}`, `$.a[1]."b"`},
	}
	for i, form := range forms {
		f.Add(uint8(i), form.a, form.b)
	}
	db := serve(f, newMemoryStore())
	f.Fuzz(func(t *testing.T, form uint8, a, b string) {
		_, err := tryQuery(db, "SELECT "+forms[int(form)%len(forms)].call, a, b)
		checkRefusal(t, err)
	})
}
