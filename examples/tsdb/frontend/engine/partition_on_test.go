package engine

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const createPartitioned = "CREATE TABLE t (a TINYINT, s VARCHAR(8), n INT NOT NULL, f FLOAT, d DOUBLE, ts TIMESTAMP, ok BOOL) " +
	"COMMENT 'PARTITION ON COLUMNS (x) (;' PARTITION "

func TestPartitionClausesRoundTrip(t *testing.T) {
	store := newMemoryStore()
	db := open(t, serveAt(t, store), "multiStatements=true")
	create := func(statement string) (string, *metasrvpb.PartitionRule) {
		exec(t, db, "DROP TABLE IF EXISTS t; "+statement+"; SELECT (1)")
		table, _ := store.Table(t.Context(), store.Name("public", "t"))
		rule, _ := store.PartitionRule(t.Context(), table)
		return strings.TrimPrefix(query(t, db, "SHOW CREATE TABLE t"), "t|"), rule
	}
	for _, test := range []struct {
		isRange bool
		// shown is "" if it equals clause.
		clause, shown string
	}{
		{true, "BY RANGE COLUMNS(s,a) (PARTITION x VALUES LESS THAN ('),',-5), PARTITION y VALUES LESS THAN ('MAXVALUE',MAXVALUE), PARTITION z VALUES LESS THAN (MAXVALUE,MAXVALUE))", ""},
		{true, "BY RANGE COLUMNS(s,a) (PARTITION x VALUES LESS THAN (('m',5)), PARTITION y VALUES LESS THAN (('m',MAXVALUE)), PARTITION z VALUES LESS THAN (MAXVALUE))", ""},
		{true, "ON COLUMNS (n) (n < 100, n >= 100 AND n < 200, n >= 200)", ""},
		{true, "on columns (S, a) (-- high)\n 2 <= A, a <= 1, /* end */ )", "ON COLUMNS (a) (a < 2, a >= 2)"},
		{true, "ON COLUMNS (a) (a <= 127, a > 127)", "ON COLUMNS (a) (a < 128, a >= 128)"},
		{true, "ON COLUMNS (a) ()", "ON COLUMNS (a) (TRUE)"},
		{true, "ON COLUMNS (s) (s <= 'it''s', s > 'it''s')", ""},
		{true, "ON COLUMNS (f) (f <= 0.5, f > 0.5)", ""},
		{true, "ON COLUMNS (d) (d <= 0, d > 0 AND d <= 0.1, d > 0.1)", ""},
		{true, "ON COLUMNS (ts) (ts <= '2026-01-01 00:00:00', ts > '2026-01-01 00:00:00')", ""},
		{true, "ON COLUMNS (ts) (ts IS NULL, ts IS NOT NULL)", ""},
		{true, "ON COLUMNS (s,n) (s < 'm' OR s = 'm' AND n < 5, s = 'm' AND n >= 5 OR s > 'm' AND s < 't', s >= 't')", ""},
		{false, "ON COLUMNS (a,s) (a < 9 AND s < 'S', a < 9 AND s >= 'S', a >= 9 AND s <= 'E', a >= 9 AND s > 'E')", ""},
		{false, "ON COLUMNS (s) (s = 'eu' OR s = 'us', s != 'eu' AND s != 'us')", ""},
		{false, "ON COLUMNS (a,ok) (ok = TRUE AND (a < 0 OR a > 0), ok <> 1 OR a = 0)", "ON COLUMNS (a,ok) (ok = 1 AND a < 0 OR ok = 1 AND a > 0, ok != 1 OR a = 0)"},
	} {
		shown, rule := create(createPartitioned + test.clause)
		if test.shown == "" {
			test.shown = test.clause
		}
		_, clause, _ := strings.Cut(strings.ReplaceAll(shown, "`", ""), "\nPARTITION ")
		if strings.Join(strings.Fields(clause), " ") != test.shown || (rule.GetRange() != nil) != test.isRange {
			t.Errorf("%s is shown as %s, and stored as %v", test.clause, clause, rule)
		}
		if again, copied := create(shown); again != shown || !proto.Equal(rule, copied) {
			t.Errorf("%s is copied as %s: %v", shown, again, copied)
		}
	}
}

func TestRefusedPartitionClauses(t *testing.T) {
	db := serve(t, newMemoryStore())
	for _, test := range [][2]string{
		{"ON COLUMNS (a) (a < 10, a > 10)", "1493 (HY000): PARTITION ON COLUMNS: the row (a = 10) would belong to no partition"},
		{"ON COLUMNS (a) (a <= 10, a >= 10)", "the row (a = 10) would belong to two partitions: 0 (a <= 10) and 1 (a >= 10)"},
		{"ON COLUMNS (a, s) (a < 10, a >= 10 AND s <= 'm', a >= 10 AND s >= 't')", "(a = 10, s = 'ma')"},
		{"ON COLUMNS (n) (n >= 0)", "(n = -1)"},
		{"ON COLUMNS (d) (d <= 1, d >= 3)", "(d = 2)"},
		{"ON COLUMNS (ok) (ok = 0, ok = 1)", "(ok = NULL)"},
		{"ON COLUMNS (a) (a <= 1, a > 1 AND a < 2, a >= 2)", "partition 1 (a > 1 AND a < 2) would have no rows"},
		{"ON COLUMNS (a) (n < 1, n >= 1)", "'n' is not in the list"},
		{"ON COLUMNS (a) (a < 1.5, a >= 1.5)", "no value of column a"},
		{"ON COLUMNS (a, n) (a < n, a >= n)", "compare a column with a literal"},
		{"ON COLUMNS (a) (a < 1, a >= 1) ENGINE=x", "must be the last clause"},
		{"ON COLUMNS (a) (a < 1", "must be the last clause"},
		{"ON COLUMNS (a) (" + strings.Repeat("(a < 1 OR a > 1) AND ", 30) + "TRUE)", "expand to more than"},
		{"BY RANGE COLUMNS (a, n) (PARTITION x VALUES LESS THAN (1, 2))", "rows from (1, 2) on would belong to no partition"},
		{"BY RANGE COLUMNS (a, n) (PARTITION x VALUES LESS THAN (1, 2), PARTITION y VALUES LESS THAN (1, 1))", "rows from (1, 1) to (1, 2) would belong to two"},
	} {
		execFails(t, db, createPartitioned+test[0], test[1])
	}
}
