package engine

import (
	"testing"
)

// TestChoices checks functions that return one of their arguments. The conversion to the common
// type must lose nothing.
func TestChoices(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (host VARCHAR(10) PRIMARY KEY, v DOUBLE, n BIGINT, u BIGINT UNSIGNED, ts DATETIME)")
	exec(t, db, "INSERT INTO m VALUES ('a', NULL, 1, 18446744073709551615, '2026-08-02'), ('b', 5.5, NULL, NULL, NULL)")
	checkResults(t, db, []queryCase{
		{"SELECT IF(v IS NULL, 0, v), IF(v IS NULL, 'none', v), IF(n = 1, 12.5, 0.25) FROM m", "0|none|12.50\n5.5|5.5|0.25"},
		{"SELECT IFNULL(n, 'none'), IFNULL(n, v), IFNULL(v, n), IFNULL(u, -1) FROM m", "1|1|1|18446744073709551615\nnone|5.5|5.5|-1"},
		{"SELECT COALESCE(v, n, 0), COALESCE(n * 100.5, 0.25), COALESCE(ts, 0) FROM m", "1|100.50|2026-08-02 00:00:00\n5.5|0.25|0"},
		{"SELECT GREATEST(1, 2.5), LEAST('10', 9), GREATEST(1, NULL), GREATEST(9007199254740993, 1), LEAST('b', 'a')", "2.5|10|NULL|9007199254740993|a"},
		{"SELECT sum(IF(n > 0, 1, 0)), IFNULL(sum(v), 0) FROM m", "1|5.5"},
	})
	if got := query(t, db, "SELECT IFNULL(n, ?) FROM m WHERE host = 'b'", 2.5); got != "2.5" {
		t.Errorf("a prepared IFNULL: %s, want 2.5", got)
	}
}

// TestChoicesBetweenTimesAndTexts checks functions that return either a time or a text.
func TestChoicesBetweenTimesAndTexts(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (n BIGINT PRIMARY KEY, d DATE, ts DATETIME(6))")
	exec(t, db, "INSERT INTO m VALUES (1, '2026-08-02', '2026-08-02 15:30:00'), (2, NULL, NULL)")
	checkResults(t, db, []queryCase{
		{"SELECT COALESCE(d, 'never'), IFNULL(ts, 'never'), IF(n = 1, d, 'never') FROM m", "2026-08-02|2026-08-02 15:30:00.000000|2026-08-02\nnever|never|never"},
		{"SELECT COALESCE(CAST('10:00' AS TIME), 'x'), IF(true, CAST('10:00' AS TIME), NULL)", "10:00:00|10:00:00"},
		{"SELECT CAST(d AS CHAR), CAST(CAST('10:00' AS TIME) AS CHAR), CONVERT(d, CHAR(4)), CAST(ts AS CHAR) FROM m WHERE n = 1", "2026-08-02|10:00:00|2026|2026-08-02 15:30:00.000000"},
		{"SELECT n FROM m WHERE COALESCE(d, 'never') = '2026-08-02'", "1"},
	})
}
