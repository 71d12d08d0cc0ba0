package engine

import (
	"testing"
)

// TestRefusalsSayWhatToWrite checks SQL that MySQL answers, and for which this database has no
// right answer.
func TestRefusalsSayWhatToWrite(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (id INT PRIMARY KEY, host VARCHAR(9), ts DATETIME)")
	exec(t, db, "INSERT INTO m VALUES (1, 'a', '2026-01-01 02:00:00+02:00'), (2, 'a', NULL)")
	checkRefusals(t, db, []failure{
		{"SELECT id FROM m GROUP BY host", 1055, "ANY_VALUE"},
		{"SELECT (SELECT MAX(m.id)) FROM m", 1235, "outer query"},
		{"SELECT host FROM m GROUP BY host WITH ROLLUP", 1064, "UNION ALL"},
		{"SELECT ts + INTERVAL '1:30' HOUR_MINUTE FROM m", 1064, "each part"},
		{"SELECT @n := 1", 1064, "ROW_NUMBER"},
		{"SELECT id FROM m PARTITION (p0)", 1235, "use WHERE"},
		{"SELECT 'ß' = 'ss' COLLATE utf8mb4_unicode_520_ci", 1235, "general_ci"},
		{"SELECT REPEAT('ab', 200000) REGEXP '^((a)|(b))*$'", 3699, "backtracks"},
		{"SELECT 'a' REGEXP REPEAT('[', 9999)", 1235, "nested too deeply"},
		{"WITH w AS (SELECT RAND() AS r) SELECT 1 FROM w a JOIN w b USING (r)", 1235, "in a table"},
		{"WITH RECURSIVE c AS (SELECT 1 AS n UNION SELECT n + 1 FROM c) SELECT MAX(n) FROM c", 1235, "shorter series"},
		{"INSERT INTO m VALUES (3, 'a', STR_TO_DATE('31/12/2025', '%m/%d/%Y'))", 1292, "31/12/2025"},
		{"SHOW VARIABLES WHERE 1 IN (SELECT id FROM m)", 1235, "@@name"},
		{"SET @a = 2.5, @b = @a * 2", 1235, "two statements"},
	})
	checkResults(t, db, []queryCase{
		{"SELECT column_name FROM information_schema.columns WHERE column_key = 2 AND table_name = 'm'", "id"},
		{"VALUES ROW(1), ROW(300)", "1\n300"},
		{"SELECT ts FROM m WHERE id = 1", "2026-01-01 00:00:00"},
		{"SHOW VARIABLES WHERE Variable_name IN ('TIME_ZONE', 'x')", "time_zone|+00:00"},
		{"SELECT CONVERT_TZ('2026-10-25 02:30', 'Europe/Berlin', 'UTC'), CONVERT_TZ('2026-03-29 02:30', 'Europe/Berlin', 'UTC')",
			"2026-10-25 00:30:00|2026-03-29 01:00:00"},
	})
}
