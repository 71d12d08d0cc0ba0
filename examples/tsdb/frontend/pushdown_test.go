package frontend_test

import (
	"database/sql"
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// pushdownSystem has the table m, and connections with and without the pushdown.
type pushdownSystem struct {
	*system
	off  *sql.DB
	rand *rand.Rand
}

func TestPushdown(t *testing.T) {
	suite.Simulation(t)
	s := &pushdownSystem{system: start(t, 2), rand: rand.New(rand.NewPCG(seed.ForSingleRun(t), 0))}
	var err error
	if s.off, err = sql.Open("mysql", "root@tcp("+s.sqlAddr+")/public?tsdb_pushdown=OFF"); err != nil {
		t.Fatal(err)
	}
	defer s.off.Close()
	s.fill()
	t.Run("forms", s.testForms)
	t.Run("random", s.testRandom)
	t.Run("prepared", s.testPrepared)
	t.Run("explain", s.testExplain)
}

func (s *pushdownSystem) pick(choices ...string) string { return choices[s.rand.IntN(len(choices))] }

// fill writes rows around the bounds of buckets, with more digits than ts shows. Each group spans
// the regions, and sums of floats are exact in any order.
func (s *pushdownSystem) fill() {
	s.exec(`CREATE TABLE m (id BIGINT, host VARCHAR(9), ts DATETIME(3) NOT NULL, v DOUBLE, f FLOAT, i BIGINT,
		u BIGINT UNSIGNED, n SMALLINT, b BOOLEAN) PARTITION BY HASH(id) PARTITIONS 3`)
	var lines []string
	for id := range 400 {
		at := time.Unix([]int64{0, 1704067200}[s.rand.IntN(2)], 0)
		for _, unit := range []time.Duration{24 * time.Hour, 30 * time.Minute, 600 * time.Microsecond, time.Nanosecond} {
			at = at.Add(time.Duration(s.rand.IntN(3)-1) * unit)
		}
		lines = append(lines, fmt.Sprint("m", s.pick("", ",host=a", ",host=A", ",host=b", ",host=ab"), " id=", id, "i",
			s.pick("", ",v=0", ",v=-0", ",v=1.5", ",v=-2.25", ",v=100"),
			s.pick("", ",f=0.5", ",f=0.10000000149011612", ",f=-3"),
			s.pick("", ",i=1i", ",i=9223372036854775807i", ",i=-9223372036854775808i"),
			s.pick("", ",u=0u", ",u=7u", ",u=18446744073709551615u"),
			s.pick("", ",n=1i", ",n=2i", ",n=-3i"), s.pick("", ",b=true", ",b=false"), " ", at.UnixNano()))
	}
	if code, body := s.post("?db=public", strings.Join(lines, "\n")); code != http.StatusNoContent {
		s.t.Fatal(code, body)
	}
}

// compare checks that the pushdown doesn't change the rows of a statement. It returns what runs on
// the datanodes for each table.
func (s *pushdownSystem) compare(t *testing.T, statement string) string {
	t.Helper()
	got, err := tryQuery(s.db, statement)
	want, errOff := tryQuery(s.off, statement)
	slices.Sort(got)
	slices.Sort(want)
	if err != nil || errOff != nil || !slices.Equal(got, want) {
		t.Errorf("%s:\n ON %.300s, %v\nOFF %.300s, %v", statement, fmt.Sprint(got), err, fmt.Sprint(want), errOff)
	}
	return onDatanodes(t, s.db, statement)
}

func onDatanodes(t *testing.T, db *sql.DB, statement string) string {
	t.Helper()
	lines, err := tryQuery(db, "EXPLAIN "+statement)
	if err != nil {
		t.Errorf("EXPLAIN %s: %v", statement, err)
	}
	var work []string
	for _, line := range lines {
		if _, text, ok := strings.Cut(line, "on datanodes: "); ok {
			work = append(work, text)
		}
	}
	slices.Sort(work)
	return strings.Join(slices.Compact(work), " | ")
}

// bucketWidths has ways to write a time bucket, and the width by which datanodes group.
var bucketWidths = [][2]string{
	{"UNIX_TIMESTAMP(ts) DIV 3600 * 3600", "1h0m0s"},
	{"FLOOR(UNIX_TIMESTAMP(ts) / 300) * 300", "5m0s"},
	{"FROM_UNIXTIME(UNIX_TIMESTAMP(ts) DIV 7 * 7)", "7s"},
	{"(UNIX_TIMESTAMP(ts) + 1800) DIV 86400", "30m0s"},
	{"UNIX_TIMESTAMP(ts) - UNIX_TIMESTAMP(ts) % 60", "1m0s"},
	{"DATE(ts)", "24h0m0s"},
	{"CAST(ts AS DATE)", "24h0m0s"},
	{"DATE_FORMAT(ts, '%Y-%m-%d %H:00')", "1h0m0s"},
	{"DATE_FORMAT(ts, '%i')", "1m0s"},
	{"DATE_FORMAT(ts, '%f')", "1ms"},
	{"HOUR(ts)", "1h0m0s"},
	{"YEAR(ts) + MINUTE(ts)", "1m0s"},
	{"ts", "1ms"},
}

func (s *pushdownSystem) testForms(t *testing.T) {
	const (
		latest = "first 1 with ties by bucket(ts, 1ms) desc for each host; read once for both sides"
		join   = "SELECT m.* FROM m JOIN (SELECT host, MAX(ts) AS t FROM m "
		window = " OVER (PARTITION BY host ORDER BY ts DESC) AS r FROM m) x WHERE "
	)
	forms := [][2]string{
		{"SELECT COUNT(*) FROM m", "count(*)"},
		{"SELECT AVG(v), COUNT(v), MAX(v), SUM(v) FROM m WHERE id < 0", "filter id < 0; sum(v), count(v), max(v)"},
		{"SELECT COUNT(*) FROM m WHERE id = 1 AND id = 2", "filter id = 1 AND id = 2; count(*)"},
		{"SELECT COUNT(*) FROM m WHERE host LIKE 'a%'", "count(*) for each host"},
		{"SELECT COUNT(DISTINCT host), SUM(n) FROM m", "sum(n) for each host"},
		{"SELECT MAX(n) FROM m GROUP BY DATE(ts) ORDER BY ts", "max(n), min(ts) for each bucket(ts, 24h0m0s)"},
		{"SELECT host FROM m GROUP BY host HAVING SUM(n) > 0", "sum(n) for each host"},
		{"SELECT DISTINCT host FROM m", "first 1 for each host"},
		{"SELECT MIN(n) FROM m UNION ALL SELECT MAX(n) FROM m", "max(n) | min(n)"},
		{"WITH c AS (SELECT * FROM m) SELECT x.id, y.id FROM c x, c y WHERE x.id = 1 AND y.id = 2", "filter id = 1 | filter id = 2"},
		{"SELECT id, (SELECT SUM(n) FROM m WHERE n > 0) FROM m", "all rows | filter n > 0; sum(n)"},
		{"SELECT id, (SELECT SUM(n) FROM m WHERE host = o.host AND ts < o.ts) FROM m o WHERE id < 20", "filter id < 20 | planned for each outer row"},
		{"SELECT id, (SELECT id FROM m WHERE n = o.n ORDER BY ts, id LIMIT 1) FROM m o WHERE id < 20", "filter id < 20 | planned for each outer row"},
		{"SELECT ts FROM m ORDER BY ts DESC LIMIT 1", "first 1 by bucket(ts, 1ms) desc"},
		{"SELECT v * 2, id AS x FROM m ORDER BY x LIMIT 2, 3", "first 5 by id"},
		{"SELECT id FROM m WHERE (host, n) IN (('a', 1), ('b', 2))", "filter host IN ('a', 'b') AND n IN (1, 2)"},
		{"SELECT 1 FROM m LIMIT 7", "first 7"},
		{"SELECT host, ts FROM (SELECT *, ROW_NUMBER()" + window + "r = 1", "first 1 by bucket(ts, 1ms) desc for each host"},
		{"SELECT * FROM (SELECT *, RANK()" + window + "r <= 3 AND v > 0", "first 3 with ties by bucket(ts, 1ms) desc for each host"},
		{join + "GROUP BY host) l ON m.host = l.host AND m.ts = l.t WHERE v > 0", latest},
		{join + "WHERE ts < '2000-01-01' GROUP BY host) l ON m.host = l.host AND m.ts = l.t", "filter ts < '2000-01-01T00:00:00Z'; " + latest},
		{"SELECT * FROM m WHERE (host, ts) IN (SELECT host, MAX(ts) FROM m GROUP BY host)", latest},
		{"SELECT * FROM m o WHERE id < 99 AND ts = (SELECT MAX(ts) FROM m WHERE host = o.host)", latest},
		{"SELECT * FROM m o WHERE id < 50 AND (SELECT ts FROM m WHERE host = o.host ORDER BY ts DESC LIMIT 1) = ts", latest},
		{"SELECT id, t FROM (SELECT host AS h, MAX(ts) AS t FROM m GROUP BY host) l LEFT JOIN m ON host = h AND ts = t", latest},
		{"SELECT id FROM m, (SELECT 1 AS x) d, (SELECT host AS h, MAX(ts) AS t FROM m GROUP BY host) l WHERE host = h AND ts = t", latest},
		{"SELECT id FROM m o JOIN (SELECT 'a' AS h) d ON host = h WHERE ts = (SELECT MAX(ts) FROM m WHERE host = o.host)", latest},
		{"SELECT id FROM m o WHERE id < 50 AND ts IN (SELECT MAX(ts) FROM m WHERE host = o.host GROUP BY host)", latest},
		{
			"SELECT d.id, o.id FROM m d LEFT JOIN m o ON o.host = d.host AND o.ts = (SELECT MAX(ts) FROM m WHERE host = d.host) WHERE d.id < 2",
			"filter id < 2 | " + latest,
		},
		{"SELECT DISTINCT n, (SELECT MAX(id) FROM m WHERE host = o.host) FROM m o WHERE id < 50", "filter id < 50; first 1 for each n, host | planned for each outer row"},
		{
			"SELECT o.id, l.id FROM m o, LATERAL (SELECT id FROM m WHERE host = o.host ORDER BY ts DESC, id LIMIT 2) l WHERE o.id < 150",
			"filter id < 150 | planned for each outer row",
		},

		// These need more rows than their form suggests.
		{"SELECT SUM(DISTINCT n) FROM m", "first 1 for each n"},
		{"SELECT SUM(n * 2) FROM m", "all rows"},
		{"SELECT COUNT(*) FROM m WHERE RAND() < 2", "all rows"},
		{"SELECT id FROM m WHERE v > n ORDER BY id LIMIT 3", "all rows"},
		{"SELECT SQL_CALC_FOUND_ROWS id FROM m ORDER BY id LIMIT 3", "all rows"},
		{"SELECT DISTINCT n FROM m ORDER BY n LIMIT 3", "first 1 for each n"},
		{"SELECT host, c FROM (SELECT *, COUNT(*) OVER () AS c, ROW_NUMBER()" + window + "r = 1", "all rows"},
		{"SELECT host, ts FROM (SELECT *, ROW_NUMBER()" + window + "r > 1", "all rows"},
		{join + "GROUP BY host) l ON m.ts = l.t", "all rows | max(ts) for each host"},
		{join + "WHERE n = 1 GROUP BY host) l ON m.host = l.host AND m.ts = l.t", "all rows | filter n = 1; max(ts) for each host"},
	}
	for _, b := range bucketWidths {
		forms = append(forms, [2]string{
			"SELECT host, " + b[0] + " AS t, AVG(v) FROM m GROUP BY 1, t", "sum(v) for each host, bucket(ts, " + b[1] + ")",
		})
	}
	for _, f := range forms {
		if got := s.compare(t, f[0]); got != f[1] {
			t.Errorf("%s:\n got %s\nwant %s", f[0], got, f[1])
		}
		if got := onDatanodes(t, s.off, f[0]); got != "all rows" {
			t.Errorf("%s without the pushdown: %s", f[0], got)
		}
	}
}

func (s *pushdownSystem) where() string {
	filters := []string{"id >= 0"}
	for range s.rand.IntN(3) {
		op := s.pick(" = ", " < ", " <= ", " > ", " >= ")
		filters = append(filters, s.pick(
			"ts"+op+s.pick("'2024-01-01'", "'2024-01-01 00:00:00.0005'", "'1969-12-31 23:59:59.999'"),
			"ts BETWEEN FROM_UNIXTIME(1800) AND FROM_UNIXTIME(1704067200)",
			"ts > NOW() - INTERVAL 40 YEAR", "ts < '9999-01-01'",
			"DATE(ts)"+op+"'2024-01-01'", "UNIX_TIMESTAMP(ts)"+op+"1704067200", "HOUR(ts) = 23",
			"host"+op+"'a'", "host <> 'a'", "host IN ('a', 'b')", "host NOT IN ('a', 'b')", "host LIKE 'a%'", "host IS NULL",
			"v"+op+s.pick("0", "1.5", "1e2"), "v <> 1.5", "f"+op+s.pick("0.5", "-3"), "v IS NOT NULL",
			"n"+op+s.pick("1", "1.5"), "n NOT IN (1, NULL)", "(n = 1 OR host = 'a')", "NOT (n = 1 OR n = 2)",
			"u"+op+s.pick("7", "18446744073709551615"), "b", "b"+op+"TRUE",
		))
	}
	return " WHERE " + strings.Join(filters, " AND ")
}

func (s *pushdownSystem) testRandom(t *testing.T) {
	column := func() string { return s.pick("host", "ts", "v", "f", "i", "u", "n", "b") }
	key := func() string { return s.pick(column(), bucketWidths[s.rand.IntN(len(bucketWidths))][0]) }
	order := func() string { return " ORDER BY " + column() + s.pick("", " DESC") + ", id" }
	aggregate := func() string {
		return s.pick("COUNT(*)", s.pick("COUNT(", "MIN(", "MAX(")+column()+")",
			"SUM("+s.pick("v", "f", "i", "u", "n", "b")+")", "AVG("+s.pick("v", "f", "n", "b")+")")
	}
	reduced := regexp.MustCompile(`first \d|(count|sum|min|max)\(`)
	const rounds = 300
	for range rounds {
		where := s.where()
		statement := s.pick(
			"SELECT "+aggregate()+", "+aggregate()+" FROM m"+where,
			"SELECT "+key()+" AS x, "+key()+" AS y, "+aggregate()+", "+aggregate()+" FROM m"+where+" GROUP BY x, 2",
			"SELECT * FROM m"+where+order()+s.pick(" LIMIT 1", " LIMIT 9 OFFSET 4"),
			"SELECT id, r FROM (SELECT id, ROW_NUMBER() OVER (PARTITION BY "+key()+order()+") AS r FROM m"+where+") x WHERE r "+s.pick("= 1", "< 4"),
			"SELECT id FROM m JOIN (SELECT host AS h, "+s.pick("MAX", "MIN")+"(ts) AS t FROM m"+where+" GROUP BY host) l ON host = h AND ts = t"+
				s.pick(where, s.where()),
		)
		if work := s.compare(t, statement); !reduced.MatchString(work) {
			t.Errorf("%s is not reduced: %s", statement, work)
		}
	}
}

// Each execution of a prepared statement has its own filters and buckets.
func (s *pushdownSystem) testPrepared(t *testing.T) {
	s.comparePrepared(t, "SELECT COUNT(*) FROM m WHERE host = ? GROUP BY UNIX_TIMESTAMP(ts) DIV ? ORDER BY 1 LIMIT 1")
	s.comparePrepared(t, "SELECT SUM(c) FROM m o, LATERAL (SELECT COUNT(*) AS c FROM m WHERE n = o.n AND host = ? AND id < ?) l WHERE o.id < 160")
	s.comparePrepared(t, "SELECT SUM(id) FROM (SELECT * FROM m JOIN (SELECT id, ? AS h FROM m WHERE id < ?) d USING (id)) j WHERE host <=> h")
}

func (s *pushdownSystem) comparePrepared(t *testing.T, text string) {
	statement, err := s.db.Prepare(text)
	if err != nil {
		t.Fatal(err)
	}
	defer statement.Close()
	for _, args := range [][]any{{"a", 1 << 30}, {"b", 60}, {"b", 86400}} {
		var got, want int
		err, errOff := statement.QueryRow(args...).Scan(&got), s.off.QueryRow(text, args...).Scan(&want)
		if err != nil || errOff != nil || got != want {
			t.Errorf("%v: got %d, %v, want %d, %v", args, got, err, want, errOff)
		}
	}
}

func (s *pushdownSystem) testExplain(t *testing.T) {
	want := regexp.MustCompile(`on datanodes: filter id = 5; count\(\*\)\n` +
		`.*regions: 1 of 3, pruned: \d+/\d \(.*\), \d+/\d \(.*\)\n.*region \d+/\d \(.*\): node \d.*\(leader\)`)
	for _, prefix := range []string{"EXPLAIN", "EXPLAIN ANALYZE", "EXPLAIN INSERT INTO m (id, ts)"} {
		lines, err := tryQuery(s.db, prefix+" SELECT COUNT(*), NOW() FROM m WHERE id = 5")
		if got := strings.Join(lines, "\n"); err != nil || !want.MatchString(got) {
			t.Errorf("%s: %v\n%s", prefix, err, got)
		}
	}
}
