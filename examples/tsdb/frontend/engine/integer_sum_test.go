package engine

import "testing"

// TestSumsOfWholeNumbers checks that a sum of integers is an exact integer, even if it is large.
func TestSumsOfWholeNumbers(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (host VARCHAR(10), n BIGINT, u BIGINT UNSIGNED, v DOUBLE, PRIMARY KEY (host, n))")
	exec(t, db, "INSERT INTO m VALUES ('a', 9007199254740993, 18446744073709551615, 0.5), ('a', 1234567, 3, 1), ('b', 1, NULL, NULL)")
	var sum int64
	if err := db.QueryRow("SELECT sum(n) FROM m").Scan(&sum); err != nil || sum != 9007199255975561 {
		t.Errorf("the sum is %d, %v", sum, err)
	}
	exec(t, db, "INSERT INTO m (host, n) SELECT 'sum', sum(n) FROM m")
	checkResults(t, db, []queryCase{
		{"SELECT n FROM m WHERE host = 'sum'", "9007199255975561"},
		{"SELECT host, sum(n) s, sum(u), sum(v) FROM m WHERE host <> 'sum' GROUP BY host ORDER BY s DESC LIMIT 5",
			"a|9007199255975560|18446744073709551618|1.5\nb|1|NULL|NULL"},
		{"SELECT DISTINCT sum(n) OVER (PARTITION BY host) FROM m WHERE host = 'a'", "9007199255975560"},
		{"SELECT sum(n > 1) / count(*), sum(n) + 1 FROM m WHERE host = 'b'", "0.0000|2"},
		{"SELECT x.host FROM (SELECT host, sum(u) s FROM m GROUP BY host) x JOIN (SELECT host, sum(u) s FROM m GROUP BY host) y ON x.s = y.s", "a"},
		{"SELECT sum(n) FROM m WHERE host = 'b' UNION ALL SELECT sum(v) FROM m", "1\n1.5"},
	})
}

func TestExactSumsInUnions(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (n BIGINT PRIMARY KEY, f DOUBLE)")
	exec(t, db, "INSERT INTO m VALUES (9007199254740992, 1.5), (1, 2)")
	checkResults(t, db, []queryCase{
		{"SELECT 'a', sum(n) FROM m UNION ALL SELECT 'b', sum(n) FROM m WHERE n > 1", "a|9007199254740993\nb|9007199254740992"},
		{"SELECT sum(n) x FROM m UNION SELECT sum(n) FROM m UNION SELECT sum(n) FROM m WHERE n = 1 ORDER BY x LIMIT 5", "1\n9007199254740993"},
		{"SELECT sum(n) FROM m WHERE n = 1 UNION ALL SELECT sum(f) FROM m", "1\n3.5"},
		{"SELECT sum(f) FROM m UNION ALL SELECT sum(n) FROM m WHERE n = 1", "3.5\n1"},
	})
}
