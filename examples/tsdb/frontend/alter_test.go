package frontend_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// expect checks the answer to a query on the region leaders and on the followers.
func (s *system) expect(query, want string) {
	s.t.Helper()
	s.db.SetMaxOpenConns(1)
	for _, from := range []string{"leader", "followers"} {
		s.exec("SET tsdb_read_from = '" + from + "'")
		if got := s.query(query); got != want {
			s.t.Errorf("%s, from %s:\n%s\nwant\n%s", query, from, got, want)
		}
	}
}

func (s *system) writeLines(lines ...string) {
	s.t.Helper()
	for _, line := range lines {
		if status, text := s.post("", line); status != http.StatusNoContent {
			s.t.Errorf("%s: %d %s", line, status, text)
		}
	}
}

func TestAlterTable(t *testing.T) {
	s := start(t, 2)
	s.exec("CREATE TABLE t (k INT PRIMARY KEY, a INT NOT NULL, b TEXT) PARTITION BY HASH (k) PARTITIONS 2")
	s.exec("CREATE TABLE other (k INT)")
	s.exec("INSERT INTO t VALUES (1, 10, 'x')")
	s.exec("ALTER TABLE t DROP COLUMN A, ADD a DOUBLE COMMENT 'new', RENAME COLUMN b TO `c.d`, COMMENT = 'it''s, new', ADD tag VARCHAR(9) PRIMARY KEY")
	s.exec("INSERT INTO t VALUES (1, 'y', 0.5, 'z')")
	s.exec("INSERT INTO t (k) VALUES (2)")
	s.exec("RENAME TABLE t TO u")
	s.exec("ALTER TABLE public.U RENAME TO v")
	for statement, want := range map[string]string{
		"SELECT * FROM t":                                            "1146",
		"ALTER TABLE t ADD z INT":                                    "1146",
		"ALTER TABLE v ADD A INT":                                    "1060",
		"ALTER TABLE v RENAME COLUMN a TO K":                         "1060",
		"ALTER TABLE v RENAME COLUMN z TO y":                         "1054",
		"ALTER TABLE v DROP z":                                       "1091",
		"ALTER TABLE v ADD z INT, DROP k":                            "primary key",
		"ALTER TABLE v ADD z INT NOT NULL":                           "1235",
		"ALTER TABLE v ADD z INT DEFAULT 1":                          "1235",
		"ALTER TABLE v ADD z INT FIRST":                              "1235",
		"ALTER TABLE v ADD z INT UNIQUE":                             "1235",
		"ALTER TABLE v ADD z INT CHECK (z > 0)":                      "",
		"ALTER TABLE v ADD z INT, MODIFY a INT":                      "1235",
		"ALTER TABLE v DROP PRIMARY KEY":                             "1235",
		"ALTER TABLE v ADD z INT PARTITION BY HASH (k) PARTITIONS 4": "1235",
		"ALTER TABLE v COMMENT 'replicas=1'":                         "can't change replicas",
		"ALTER TABLE v COMMENT 'ttl=1d'":                             "time index",
		"ALTER TABLE v COMMENT 'ttl=1d, ttl=30d'":                    "ambiguous",
		"ALTER TABLE v COMMENT 'ttl=1d 12h'":                         "ambiguous",
		"ALTER TABLE v COMMENT 'ttl=6M'":                             "m (minutes)",
		"ALTER TABLE v COMMENT 'ttl=soon'":                           "7d",
		"ALTER TABLE v COMMENT 'TTL: 1d'":                            "no option",
		"RENAME TABLE v TO OTHER":                                    "1050",
		"RENAME TABLE v TO elsewhere.v":                              "1235",
		"RENAME TABLE v TO w, other TO v":                            "1235",
	} {
		if _, err := s.db.Exec(statement); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", statement, err, want)
		}
	}
	prepared, err := s.db.Prepare("ALTER TABLE other COMMENT 'prepared'")
	if err == nil {
		defer prepared.Close()
		_, err = prepared.Exec()
	}
	if err != nil || !strings.Contains(s.query("SHOW CREATE TABLE other"), "prepared") {
		t.Errorf("a prepared ALTER TABLE: %v", err)
	}
	s.expect("SELECT * FROM v ORDER BY k, tag", "1|x|NULL|\n1|y|0.5|z\n2|NULL|NULL|")
	s.expect("SELECT max(`c.d`), count(*) FROM v WHERE `c.d` > ''", "y|2")
	s.expect("SELECT column_name FROM information_schema.columns WHERE table_name = 'v' AND column_default = ''", "tag")
	s.query("DESCRIBE v")
	shown := s.query("SHOW CREATE TABLE v")
	if !strings.Contains(shown, "it''s, new") {
		t.Errorf("no comment in %s", shown)
	}
	s.exec("DROP TABLE v")
	s.exec(strings.TrimPrefix(shown, "v|"))
	s.expect("SHOW CREATE TABLE v", shown)
}

// TestStatementsSurviveChanges uses a table's definition after the table has changed. That must
// fail only for a name that means another column.
func TestStatementsSurviveChanges(t *testing.T) {
	s := start(t, 2)
	s.exec("CREATE TABLE t (k BIGINT PRIMARY KEY, a BIGINT)")
	c := cluster.New(cluster.Config{Client: s.client, Timeout: waitLimit})
	defer c.Close()
	old, err := c.Table(t.Context(), c.Name("public", "t"))
	if err != nil {
		t.Fatal(err)
	}
	use := func(want error, row ...any) {
		t.Helper()
		if err := c.Write(t.Context(), cluster.Insert{Table: old, Rows: [][]any{append(row, nil)[:2]}}); !errors.Is(err, want) {
			t.Errorf("write of %v: %v, want %v", row, err, want)
		}
		rows, err := c.Scan(t.Context(), old, cluster.Query{Columns: old.Schema.Columns[:len(row)]})
		if err == nil {
			defer rows.Close()
			_, err = rows.Next()
		}
		if !errors.Is(err, want) {
			t.Errorf("scan of %d columns: %v, want %v", len(row), err, want)
		}
	}
	s.exec("ALTER TABLE t ADD b INT, ADD tag VARCHAR(9) PRIMARY KEY")
	s.expect("SELECT * FROM t", "") // waits for the datanodes
	use(nil, int64(1), int64(10))
	s.exec("ALTER TABLE t RENAME COLUMN a TO was, ADD a BIGINT")
	s.expect("SELECT k, was, a FROM t", "1|10|NULL")
	use(nil, int64(2))
	use(metasrv.ErrSchemaVersionChanged, int64(3), int64(30))
	s.expect("SELECT k, was, a FROM t ORDER BY k", "1|10|NULL\n2|NULL|NULL")
}

func TestPointsAddColumns(t *testing.T) {
	s := start(t, 2)
	s.exec("CREATE TABLE plain (ts DATETIME(6) PRIMARY KEY, a DOUBLE)")
	s.exec("CREATE TABLE keyless (ts DATETIME(6), a DOUBLE)")
	for table, want := range map[string]string{
		"m": "|1|2\napi|3|4", "plain": "|NULL|2\napi|NULL|4", "keyless": "NULL|NULL|2\nNULL|1|NULL\napi|NULL|4\napi|3|NULL",
	} {
		s.writeLines(table+" a=1 5", table+" p99.9=2 5", table+",service.name=api a=3 5", table+",service.name=api p99.9=4 5")
		s.expect("SELECT `service.name`, a, `p99.9` FROM "+table+" ORDER BY 1, 2", want)
	}
	s.exec("ALTER TABLE plain COMMENT 'merge_mode=last_non_null'")
	s.writeLines("plain a=7 5")
	s.expect("SELECT `p99.9` FROM plain WHERE a = 7", "2")

	var clients sync.WaitGroup
	var stored atomic.Int32
	for i := range 8 {
		clients.Go(func() {
			s.writeLines(fmt.Sprintf("m,zone=z,t%d=x common=1,f%[1]d=1 6", i))
			switch status, text := s.post("", "m clash="+[]string{"true", `"text"`}[i%2]+" 7"); status {
			case http.StatusNoContent:
				stored.Add(1)
			case http.StatusBadRequest:
			default:
				t.Error(status, text)
			}
		})
	}
	clients.Wait()
	s.expect("SELECT count(*), sum(common), sum(f7) FROM m WHERE zone = 'z'", "8|8|1")
	if stored.Load() != 4 {
		t.Errorf("%d points are stored, want the 4 of one type", stored.Load())
	}
}

func TestTimeToLive(t *testing.T) {
	s := start(t, 2)
	s.exec("CREATE TABLE created (ts DATETIME PRIMARY KEY, v INT) COMMENT 'ttl=1s'")
	s.exec("CREATE TABLE altered (ts DATETIME, v INT)")
	for _, table := range []string{"created", "altered"} {
		s.exec("INSERT INTO " + table + " VALUES ('2001-01-01', 1), ('2200-01-01', 2)")
	}
	s.exec("ALTER TABLE altered COMMENT 'ttl=10s'")
	for _, table := range []string{"created", "altered"} {
		s.eventually("the old row expires", func() bool { return s.query("SELECT v FROM "+table) == "2" })
		s.exec("INSERT INTO " + table + " VALUES ('2200-01-02', 3)") // follows the expiry in the log
		s.expect("SELECT sum(v) FROM "+table, "5")
	}
	s.exec("ALTER TABLE altered COMMENT 'text'")
	if shown := s.query("SHOW CREATE TABLE altered"); !strings.Contains(shown, "'text, ttl=10s'") {
		t.Error(shown)
	}
}

func TestTimeToLiveInMinutesWarns(t *testing.T) {
	s := start(t, 1)
	s.db.SetMaxOpenConns(1)
	for _, c := range [][2]string{
		{"CREATE TABLE t (ts DATETIME PRIMARY KEY) COMMENT 'ttl=6m'", "Warning|1105|ttl=6m deletes the rows that are older than 6 minutes"},
		{"ALTER TABLE t COMMENT 'ttl=1y6m'", "Warning|1105|ttl=1y6m deletes the rows that are older than 1 year 6 minutes"},
		{"ALTER TABLE t COMMENT 'ttl=180d'", ""},
	} {
		s.exec(c[0])
		if got := s.query("SHOW WARNINGS"); got != c[1] {
			t.Errorf("%s: the warnings are %q", c[0], got)
		}
	}
}
