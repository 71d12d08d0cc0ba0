package engine

import "testing"

func TestDumpKeepsStoredValues(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE t (ts TIMESTAMP, d DATE, f FLOAT)")
	const exact, shown = "2026-01-01 10:00:00.000000001", "2026-01-01 10:00:00|2026-01-01"
	const largest = "-3.4028234663852886e+38"
	const insert = "INSERT INTO `t` VALUES ('" + exact + "','" + exact + "'," + largest + ")"
	exec(t, db, insert)
	exec(t, db, "SET unique_checks=0")
	exec(t, db, insert)
	for _, columns := range []string{"*", "`ts`, `d`, `f`"} {
		// The driver parses a FLOAT, and formats it again.
		want := shown + "|-3.4028235e+38\n" + exact + "|" + exact + "|-3.4028235e+38"
		if got := query(t, db, "SELECT /*!40001 SQL_NO_CACHE */ "+columns+" FROM `t`"); got != want {
			t.Errorf("dump of %s: got %q, want %q", columns, got, want)
		}
	}
	if got := query(t, db, "SELECT DISTINCT ts, d FROM t"); got != shown {
		t.Errorf("got %q, want %q", got, shown)
	}
	execFails(t, db, "INSERT INTO `t` VALUES ('2100-01-01 00:00:00.000000001',NULL,NULL)", "2100")
	text, err := dumpFloat{}.SQL(nil, nil, float32(-3.4028235e+38))
	if err != nil || text.ToString() != largest {
		t.Errorf("got %s, %v, want %s", text, err, largest)
	}
}
