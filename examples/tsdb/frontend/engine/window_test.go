package engine

import (
	"testing"
)

// TestAggregatesAndWindows checks aggregates and window functions. Their values, NULLs and frames
// must be the same as in MySQL 8.
func TestAggregatesAndWindows(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (ts DATETIME NOT NULL, host VARCHAR(10) NOT NULL, v DOUBLE, n BIGINT, PRIMARY KEY (host, ts))")
	exec(t, db, `INSERT INTO m VALUES ('2026-08-01','a',NULL,1), ('2026-08-02','b',2,2), ('2026-08-02','c',NULL,5), ('2026-08-03','b',5,7)`)
	checkResults(t, db, []queryCase{
		{"SELECT std(n) > 2.38, avg(n), variance(n), stddev_samp(v) > 2.12 FROM m", "1|3.7500|5.6875|1"},
		{"SELECT host FROM m GROUP BY host HAVING sum(v) IS NULL ORDER BY host", "a\nc"},
		{"SELECT avg(n) OVER () FROM m LIMIT 1", "3.7500"},
		{"SELECT host, sum(v) OVER (PARTITION BY host), avg(v) OVER (PARTITION BY host ORDER BY ts) FROM m ORDER BY host, ts",
			"a|NULL|NULL\nb|7|2\nb|7|3.5\nc|NULL|NULL"},
		// Rows with the same sort key are in each other's frames.
		{"SELECT host, sum(n) OVER (ORDER BY ts), max(n) OVER (ORDER BY ts), count(*) OVER (ORDER BY ts) FROM m ORDER BY ts, host",
			"a|1|1|1\nb|8|5|3\nc|8|5|3\nb|15|7|4"},
		{"SELECT host, sum(n) OVER (ORDER BY ts DESC), LAST_VALUE(n) OVER (ORDER BY ts DESC, host) FROM m ORDER BY ts, host",
			"a|15|1\nb|14|2\nc|14|5\nb|7|7"},
		{"SELECT host, sum(n) OVER w, count(*) OVER (w ROWS 1 PRECEDING) FROM m WINDOW w AS (ORDER BY ts, host) ORDER BY ts, host",
			"a|1|1\nb|3|2\nc|8|2\nb|15|2"},
		{"SELECT host, sum(n) OVER (ORDER BY ts RANGE BETWEEN INTERVAL 1 DAY PRECEDING AND CURRENT ROW) FROM m ORDER BY ts, host",
			"a|1\nb|8\nc|8\nb|14"},
		{"SELECT host, RANK() OVER (ORDER BY x), DENSE_RANK() OVER (ORDER BY x) FROM (SELECT host, n DIV 4 * 1.5 x FROM m) y ORDER BY host, x",
			"a|1|1\nb|1|1\nb|3|2\nc|3|2"},
		{"SELECT sum(x) OVER (ORDER BY i ROWS 1 PRECEDING) FROM (SELECT 1 i, 1e20 x UNION SELECT 2, 1 UNION SELECT 3, 1) y ORDER BY i", "1e+20\n1e+20\n2"},
		{"SELECT host FROM m ORDER BY ts, host LIMIT 18446744073709551615 OFFSET 2", "c\nb"},
	})
	checkRefusals(t, db, []failure{
		{"SELECT sum(n) OVER nothing FROM m", 3579, "'nothing'"},
		{"SELECT sum(n) OVER (ORDER BY ts, n RANGE BETWEEN INTERVAL 1 DAY PRECEDING AND CURRENT ROW) FROM m", 1235, "use ROWS"},
	})
}
