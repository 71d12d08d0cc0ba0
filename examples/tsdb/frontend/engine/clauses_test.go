package engine

import (
	"database/sql"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/seed"
)

func serveSeries(t *testing.T) *sql.DB {
	db := serve(t, newMemoryStore())
	db.SetMaxOpenConns(1)
	exec(t, db, "CREATE TABLE m (id INT PRIMARY KEY, host VARCHAR(9), ts DATETIME, v INT)")
	exec(t, db, "INSERT INTO m VALUES (1, 'a', '2026-01-01 08:00', DEFAULT), (2, 'a', '2026-01-01 09:00', 7), (3, 'b', '2026-01-02', 3)")
	return db
}

// TestClauses checks SQL that the random queries lack. MariaDB is no reference for most of it.
func TestClauses(t *testing.T) {
	checkResults(t, serveSeries(t), []queryCase{
		{"SELECT FIRST(v), LAST(v), FIRST(id), LAST(host) FROM m", "7|3|1|b"},
		{"SELECT host, FIRST(id), LAST(id) FROM (SELECT * FROM m ORDER BY ts DESC) s GROUP BY host ORDER BY 1", "a|2|1\nb|3|3"},
		{"SELECT COUNT(DISTINCT x) FROM (VALUES ROW(5), ROW(5.0), ROW('6'), ROW(6)) r (x)", "3"},
		{"SELECT 5 UNION SELECT 5.0 UNION SELECT 'x'", "5\n5.0\nx"},
		{"SELECT id AS a, (SELECT a + 1) AS b, (SELECT a * b) AS c FROM m HAVING c > 2 ORDER BY -c", "3|4|12\n2|3|6"},
		{"SELECT host AS h FROM m GROUP BY h HAVING (SELECT COUNT(*) FROM m b WHERE b.host = h) = 1", "b"},
		{"SELECT MAX(v) AS top, (SELECT id FROM m b WHERE b.v = top) FROM m GROUP BY host ORDER BY (SELECT top)", "3|3\n7|2"},
		{"SELECT RANK() OVER (ORDER BY -id) AS r, (SELECT r + 1) FROM m ORDER BY id", "3|4\n2|3\n1|2"},
		{"SELECT (SELECT x + 1 AS y FROM (SELECT m.id AS x) d GROUP BY y) FROM m", "2\n3\n4"},
		{"SELECT ts, SUM(SUM(v)) OVER (ORDER BY ts) FROM m GROUP BY DATE(ts) ORDER BY ts", "2026-01-01 08:00:00|7\n2026-01-02 00:00:00|10"},
		{"SELECT x FROM m, JSON_TABLE(JSON_ARRAY(id), '$[0]' COLUMNS (x INT PATH '$')) j ORDER BY x", "1\n2\n3"},
		{"SHOW TABLES WHERE 1 IN (SELECT id FROM m)", "m"},
		{"SHOW TABLES WHERE 4 IN (SELECT id FROM m)", ""},
		{`SELECT COUNT(i), COUNT(f), COUNT(j) FROM JSON_TABLE('[null, "2.5", "", 300, 7]', '$[*]'
			COLUMNS (i TINYINT PATH '$', f DOUBLE PATH '$', j JSON PATH '$')) t`, "1|4|4"},
		{"SELECT SUM(r = s) FROM (SELECT RAND() AS r, (SELECT r) AS s FROM m) x", "3"},
		{"SELECT COUNT(*) FROM (SELECT RAND() AS r FROM m a, m b, m c HAVING r > 0.5) x WHERE r <= 0.5", "0"},
		{"SELECT COUNT(*) - COUNT(DISTINCT r) FROM (SELECT FLOOR(RAND() * 20) AS r FROM m a, m b, m c GROUP BY 1) x", "0"},
		{"SELECT 'A' IN (SELECT host COLLATE utf8mb4_general_ci FROM m)", "1"},
		{"SELECT id FROM m WHERE host = (SELECT UPPER(host) COLLATE utf8mb4_general_ci FROM m ORDER BY -id LIMIT 1)", "3"},
		{"SELECT id FROM m WHERE host IN (SELECT 'B' COLLATE utf8mb4_general_ci)", "3"},
	})
}

func TestGroupByWithoutItsMode(t *testing.T) {
	db := serveSeries(t)
	exec(t, db, "SET sql_mode = ''")
	checkResults(t, db, []queryCase{{"SELECT id = 1 FROM m GROUP BY host ORDER BY host DESC LIMIT 1", "0"}})
}

func TestNamesThatAreNotASCII(t *testing.T) {
	db := serve(t, newMemoryStore())
	db.SetMaxOpenConns(1)
	exec(t, db, "CREATE TABLE m (höhe INT PRIMARY KEY, 温度 TEXT) PARTITION BY HASH (höhe) PARTITIONS 2")
	exec(t, db, "INSERT INTO m (höhe, 温度) VALUES (1, 'é = ALL (') -- ü'")
	checkResults(t, db, []queryCase{{"SELECT ä.HÖHE + 2 AS é1, ä.* FROM m ä ORDER BY é1", "3|1|é = ALL ("}})
	rows, err := db.Query("SELECT höhe, höhe + 1, MAX(m.höhe), MIN(`höhe`), 1 >= ALL (SELECT höhe) FROM m WHERE höhe = ? GROUP BY 1", 1)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = rows.Close() }()
	want := []string{"höhe", "höhe + 1", "MAX(m.höhe)", "MIN(`höhe`)", "1 >= ALL (SELECT höhe)"}
	if got, err := rows.Columns(); err != nil || !slices.Equal(got, want) || !rows.Next() {
		t.Errorf("got the columns %q and the errors %v and %v, want a row of %q", got, err, rows.Err(), want)
	}
}

// Lower case and case folding disagree about these names: İ becomes i, and µ folds to μ.
func TestNamesWithIrregularCase(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (İl INT PRIMARY KEY, İsim TEXT, \u00b5s INT, \u03bcs INT)")
	exec(t, db, "INSERT INTO m VALUES (1, 'a', 2, 3)")
	exec(t, db, "INSERT INTO m (\u03bcs, İl) SELECT 4, 2")
	checkResults(t, db, []queryCase{
		{"SELECT * FROM m ORDER BY 1", "1|a|2|3\n2|NULL|NULL|4"},
		{"SELECT İsim, il + 1 FROM m WHERE İL = 1", "a|2"},
		{"SELECT a.İsim, SUM(b.İl) FROM m a JOIN (SELECT * FROM m) b ON a.İl = b.İl WHERE a.İl IN (SELECT MIN(İl) FROM m) GROUP BY a.İsim", "a|1"},
	})
}

// A list of rows is hashed. It must give the answer of its comparisons, which are not.
func TestListOfRowsEqualsItsComparisons(t *testing.T) {
	db, random := serveSeries(t), rand.New(rand.NewPCG(seed.Base(t), 0))
	columns := [][]string{
		{"id", "1", "2", "2.0", "'3'", "4", "NULL", "v"},
		{"v", "7", "3", "3e0", "5", "NULL"},
		{"host", "'a'", "'b'", "'A'", "''", "0", "NULL"},
		{"ts", "'2026-01-01 08:00'", "'2026-01-02'", "20260101090000", "DATE '2026-01-02'", "NULL"},
	}
	for range 200 {
		chosen := random.Perm(len(columns))[:2+random.IntN(2)]
		rows := make([]string, 2+random.IntN(5))
		for k := range rows {
			var values []string
			for _, i := range chosen {
				values = append(values, columns[i][min(k, 1)*random.IntN(len(columns[i]))])
			}
			rows[k] = "(" + strings.Join(values, ", ") + ")"
		}
		left, list := rows[0], rows[1:]
		want := query(t, db, "SELECT "+left+" = "+strings.Join(list, " OR "+left+" = ")+" FROM m ORDER BY id")
		checkResults(t, db, []queryCase{{"SELECT " + left + " IN (" + strings.Join(list, ", ") + ") FROM m ORDER BY id", want}})
	}
}

func TestIgnoredSettingsRefuseOnlyWhatTheyChange(t *testing.T) {
	db := serveSeries(t)
	for setting, changed := range map[string]string{
		"default_week_format = 3": "WEEK(ts)", "div_precision_increment = 9": "v / 3", "lc_time_names = 'de_DE'": "DAYNAME(ts)",
		"timestamp = 1767225600": "NOW()", "sql_mode = 'ANSI'": "host || 'x'", "sql_mode = 'NO_BACKSLASH_ESCAPES'": `'\n'`,
		"sql_mode = 'HIGH_NOT_PRECEDENCE'": "NOT v = 3", "sql_mode = 'TIME_TRUNCATE_FRACTIONAL'": "CAST(ts AS TIME)",
	} {
		exec(t, db, "SET "+setting)
		checkRefusals(t, db, []failure{{"SELECT " + changed + " FROM m", 1235, "this statement with"}})
		checkResults(t, db, []queryCase{{"SELECT WEEK(ts, 3) FROM m WHERE v IS NOT NULL", "1\n1"}})
	}
}

func TestNoUnsignedSubtraction(t *testing.T) {
	db := serveSeries(t)
	const statement = "SELECT x, x * 2 FROM (SELECT CAST(1 AS UNSIGNED) - 3 + 1 AS x) d"
	execFails(t, db, statement, "1690")
	exec(t, db, "SET sql_mode = 'NO_UNSIGNED_SUBTRACTION'")
	checkResults(t, db, []queryCase{{statement, "-1|-2"}})
}
