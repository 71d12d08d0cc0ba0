package engine

import (
	"strings"
	"testing"
)

// TestComparedTypes checks comparisons of values with different types. They must follow MySQL 8 or
// fail.
func TestComparedTypes(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (ts DATETIME(6) NOT NULL, host VARCHAR(10) NOT NULL, v DOUBLE, n BIGINT, s VARCHAR(20), d DATE, PRIMARY KEY (host, ts))")
	exec(t, db, `INSERT INTO m VALUES ('2026-08-02 00:00:00','a',1,1,'1','2026-08-02'), ('2026-08-02 01:00:00','b',2.5,2,'02','2026-08-03'),
		('2026-08-02 01:00:00','c',3,9007199254740993,'3x',NULL)`)
	checkResults(t, db, []queryCase{
		{"SELECT host FROM m WHERE (ts, host) = (20260802010000, 'b')", "b"},
		{"SELECT host FROM m WHERE (ts, host) IN ((20260802010000, 'b'), ('2026-08-02 01:00:00', 'c'))", "b\nc"},
		{"SELECT host FROM m WHERE (ts, host) > (20260802010000, 'b')", "c"},
		{"SELECT host FROM m WHERE ts IN (SELECT 20260802010000)", "b\nc"},
		{"SELECT host FROM m WHERE (ts, host) IN (SELECT 20260802010000, 'b')", "b"},
		{"SELECT host FROM m WHERE ts NOT IN (SELECT 20260802010000)", "a"},
		{"SELECT host FROM m WHERE 20260802010000 IN (SELECT ts FROM m)", "a\nb\nc"},
		{"SELECT host FROM m WHERE NULLIF(ts, 20260802010000) IS NULL", "b\nc"},
		{"SELECT host FROM m WHERE NULLIF(s, 2) IS NULL", "b"},
		{"SELECT host FROM m WHERE GREATEST(ts, '2026-08-02 00:30') > ts", "a"},

		{"SELECT 1.5 IN (SELECT 2), 1 IN (SELECT 1.5), '10x' IN (SELECT 10), 2 IN (SELECT 2.0), 1 IN (SELECT v FROM m WHERE v > 5)", "0|0|1|1|0"},
		{"SELECT 1.5 IN (SELECT n FROM m UNION SELECT NULL), NULL IN (SELECT 1.5), 1 NOT IN (SELECT v FROM m)", "NULL|NULL|0"},
		{"SELECT '1abc' = 1, 'abc' = 0, '1abc' > 0, '5x' IN (5, 6), 5 IN ('5x', 'y'), '1e2' = 100, 'inf' = 0, '.5' = 0.5", "1|1|1|1|1|1|1|1"},
		{"SELECT CAST('12abc' AS SIGNED), CAST('1.9' AS SIGNED), CAST('x' AS UNSIGNED), CAST(1.9 AS SIGNED), CAST(s AS SIGNED) FROM m", "12|1|0|2|1\n12|1|0|2|2\n12|1|0|2|3"},
		{"SELECT host FROM m WHERE s = 2", "b"},
		{"SELECT host FROM m WHERE s IN ('1', 3)", "a\nc"},
		{"SELECT host FROM m WHERE s NOT IN ('1', 3)", "b"},
		{"SELECT host FROM m WHERE s BETWEEN 2 AND 3", "b\nc"},
		{"SELECT host FROM m WHERE n = '9007199254740993'", "c"},
		{"SELECT host FROM m WHERE n = '9007199254740992'", ""},
		{"SELECT host FROM m WHERE v = '2.5'", "b"},
		{"SELECT a.host, b.host FROM m a JOIN m b ON a.s = b.v", "a|a\nc|c"},
		{"SELECT CASE s WHEN 3 THEN 'three' ELSE s END FROM m WHERE host = 'c'", "three"},
	})
	checkRefusals(t, db, []failure{
		{"SELECT host FROM m WHERE ts > 'noon'", 1525, "'noon'"},
		{"SELECT GREATEST(ts, 20260802000000) FROM m", 1235, "compares times with numbers"},
	})
}

// TestComparedListsAndBytes checks comparisons of byte strings, and of expressions that contain
// lists.
func TestComparedListsAndBytes(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (n BIGINT PRIMARY KEY, b VARBINARY(10))")
	exec(t, db, "INSERT INTO m VALUES (1, '1.0'), (2, 'x'), (3, '1')")
	checkResults(t, db, []queryCase{
		{"SELECT JSON_OBJECT('a', 1) = JSON_OBJECT('a', 1), JSON_OBJECT() IN (JSON_OBJECT('a', 1)), NULLIF(JSON_OBJECT(), JSON_OBJECT())", "1|0|NULL"},
		{"SELECT n FROM m WHERE b IN (SELECT n FROM m)", "1\n3"},
		{"SELECT n FROM m WHERE n IN (SELECT b FROM m)", "1"},
		{"SELECT n FROM m WHERE (n, n) BETWEEN ('1', '1') AND ('2', '2')", "1\n2"},
	})
}

// TestUnsignedInLists checks IN with signed and unsigned integers. An integer must match only
// itself.
func TestUnsignedInLists(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (n BIGINT PRIMARY KEY, u BIGINT UNSIGNED)")
	exec(t, db, "INSERT INTO m VALUES (-1, 18446744073709551615), (2, 2), (9223372036854775807, 5)")
	many := func(column string) string {
		return strings.Repeat(" OR "+column+" = 7", 16)
	}
	checkResults(t, db, []queryCase{
		{"SELECT n FROM m WHERE u IN (-1, 2)", "2"},
		{"SELECT n FROM m WHERE u IN (-1, 18446744073709551615)", "-1"},
		{"SELECT n FROM m WHERE u IN (n)", "2"},
		{"SELECT n FROM m WHERE n IN (18446744073709551615, 2)", "2"},
		{"SELECT n FROM m WHERE u NOT IN (-1, 2, NULL)", ""},
		{"SELECT n FROM m WHERE u = -1 OR u = 2" + many("u"), "2"},
		{"SELECT n FROM m WHERE n = 18446744073709551615 OR n = 2" + many("n"), "2"},
	})
}

// TestTimesAsNumbers checks that a time in arithmetic becomes the number with its digits.
func TestTimesAsNumbers(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (ts DATETIME(6) PRIMARY KEY, d DATE)")
	exec(t, db, "INSERT INTO m VALUES ('2026-08-02 00:59:50.25', '2026-08-02')")
	checkResults(t, db, []queryCase{
		{"SELECT CAST(ts AS SIGNED), CAST(ts AS DECIMAL(20,3)), CAST(d AS UNSIGNED) FROM m", "20260802005950|20260802005950.250|20260802"},
		{"SELECT ts + 0, d + 1, -d, ts DIV 1000000, d % 100 FROM m", "20260802005950.250000|20260803|-20260802|20260802|2"},
		{"SELECT CURDATE() + 0 > 20250101, CURDATE() = DATE(NOW())", "1|1"},
		{"SELECT ts + INTERVAL 1 HOUR, ts - INTERVAL 0.5 SECOND, '2026-08-02' + INTERVAL 1 DAY FROM m",
			"2026-08-02 01:59:50.25|2026-08-02 00:59:49.75|2026-08-03"},
		{"SELECT count(*) FROM m a JOIN m b ON a.ts = b.ts + INTERVAL 0.25 SECOND", "0"},
	})
}
