package engine

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"
)

const joinRows = 3000

// serveJoinTables creates big, whose ids count from 1 and whose k is 0, and small.
func serveJoinTables(t *testing.T) (*sql.DB, *memoryStore) {
	store := newMemoryStore()
	db, rows := serve(t, store), make([]string, joinRows)
	for i := range rows {
		rows[i] = fmt.Sprintf("(%d, 0)", i+1)
	}
	exec(t, db, "CREATE TABLE big (id INT, k INT)")
	exec(t, db, "INSERT INTO big VALUES "+strings.Join(rows, ", "))
	exec(t, db, "CREATE TABLE small (id INT)")
	exec(t, db, "INSERT INTO small VALUES (NULL), (0), (1), (2)")
	return db, store
}

// Each pair of rows allocates, so the allocations reveal a cross product.
func TestJoinsBuildNoCrossProduct(t *testing.T) {
	db, _ := serveJoinTables(t)
	for _, from := range []string{
		"big a, big b, big c WHERE a.id = c.id AND b.id = c.id",
		"big a JOIN big b JOIN big c JOIN big d ON a.id = d.id AND b.id = d.id AND c.id = b.id",
		"big a, big b JOIN big c ON b.k = c.k WHERE a.id = b.id AND a.id = c.id",
		"big a JOIN big b ON a.k = b.k JOIN big c ON c.id = b.id WHERE c.id = 7",
		"big a JOIN big b ON a.id <= b.id JOIN (SELECT DISTINCT id FROM big) c ON c.id = a.id AND c.id = b.id",
		"big a CROSS JOIN big b LEFT JOIN small s ON s.id = -b.id JOIN big c ON c.id = a.id AND c.id = b.id WHERE s.id IS NULL",
		"big a CROSS JOIN big b LEFT JOIN big c ON c.id = b.id WHERE c.id = a.id",
		"big a LEFT JOIN (big b CROSS JOIN big c JOIN big d ON d.id = b.id AND d.id = c.id) ON a.id = b.id",
		"big a, big b, small s WHERE a.id = b.id + s.id AND s.id = 0",
		"(SELECT a.id AS x, b.id AS y FROM big a, big b) q WHERE x = y",
		"big a JOIN big b ON (a.id, a.k) = (b.id, b.k)",
		"big WHERE id IN (SELECT a.id FROM big a, big b, big c WHERE a.id = c.id AND b.id = c.id)",
		"big a FULL JOIN big b ON a.id = b.id",
		"big a WHERE EXISTS (SELECT 1 FROM big WHERE id + 1 = a.id + 1 AND a.k = 0 LIMIT 1)",
		"big a LEFT JOIN big b ON a.k = b.k WHERE NOT a.id <> b.id",
		"big a JOIN big b ON a.id = b.id + (SELECT MIN(id) FROM small) LEFT JOIN small s ON s.id = a.id",
		"big a, big b WHERE b.id = (SELECT MAX(id) FROM small)",
		"big a JOIN big b ON NULLIF(a.id, 7) <=> NULLIF(b.id, 7)",
		"big a, big b WHERE a.id = b.id AND a.k = 0 OR b.k = 1 AND a.id = b.id",
	} {
		var got string
		allocations := testing.AllocsPerRun(1, func() { got = query(t, db, "SELECT COUNT(*) FROM "+from) })
		if got != fmt.Sprint(joinRows) || allocations > joinRows*joinRows/4 {
			t.Errorf("%s: %s rows with %.0f allocations", from, got, allocations)
		}
	}
}

func TestJoinStreamsItsLargerSide(t *testing.T) {
	db, store := serveJoinTables(t)
	store.mu.Lock()
	store.failScanAfter = joinRows - 1
	store.mu.Unlock()
	for _, from := range []string{"small s JOIN big b", "big b JOIN small s", "small s LEFT JOIN big b", "small s FULL JOIN big b"} {
		if got := query(t, db, "SELECT b.id FROM "+from+" ON s.id = b.id LIMIT 1"); got != "1" {
			t.Errorf("%s: %s", from, got)
		}
		execFails(t, db, "SELECT COUNT(*) FROM "+from+" ON s.id = b.id", "went away")
	}
}

func TestOuterAndLateralJoins(t *testing.T) {
	db, _ := serveJoinTables(t)
	for from, want := range map[string]string{
		"small a LEFT JOIN big b ON a.id = b.id":                                                                    "4|3|2",
		"small a FULL JOIN big b ON a.id = b.id":                                                                    "3002|3|3000",
		"big a FULL OUTER JOIN small b ON a.id = b.id AND a.id > 1 AND b.id < 9":                                    "3003|3000|3",
		"small a FULL JOIN big b ON a.id = b.id WHERE a.id IS NULL":                                                 "2999|0|2998",
		"small a FULL JOIN small b ON FALSE":                                                                        "8|3|3",
		"small a FULL JOIN small b ON a.id < b.id JOIN small c ON c.id = b.id":                                      "4|3|4",
		"small a RIGHT JOIN LATERAL (SELECT 7 AS id) b ON a.id = b.id":                                              "1|0|1",
		"small a LEFT JOIN LATERAL (SELECT id FROM big WHERE id <= a.id) b USING (id)":                              "4|3|2",
		"small a, LATERAL (SELECT * FROM (SELECT * FROM (SELECT a.id) x) y) b WHERE b.id > 0":                       "2|2|2",
		"small a, LATERAL (SELECT y.id FROM small x, LATERAL (SELECT x.id + a.id AS id) y) b":                       "16|12|9",
		"small a, small b WHERE EXISTS (SELECT 1 FROM small x, LATERAL (SELECT x.id + a.id AS n) y WHERE n = b.id)": "6|6|6",
	} {
		if got := query(t, db, "SELECT COUNT(*), COUNT(a.id), COUNT(b.id) FROM "+from); got != want {
			t.Errorf("%s: got %s, want %s", from, got, want)
		}
	}
}

func TestCorrelatedSubqueriesShareAScan(t *testing.T) {
	db, store := serveJoinTables(t)
	for _, from := range []string{
		"big a, LATERAL (SELECT k FROM big WHERE id = a.id) b",
		"big a WHERE EXISTS (SELECT 1 FROM big WHERE id = a.id AND k < a.id)",
		"big a WHERE 1 = (SELECT COUNT(*) FROM big WHERE id = a.id + a.k)",
		"big a WHERE id = (SELECT b.id FROM big b JOIN small s ON s.id = b.k WHERE b.id = a.id)",
		"big a WHERE id = (SELECT SUM(id) FROM big WHERE id = a.id AND k = a.k)",
	} {
		got := query(t, db, "SELECT COUNT(*) FROM "+from)
		store.mu.Lock()
		if got != fmt.Sprint(joinRows) || len(store.scans) > joinRows/10 {
			t.Errorf("%s: %s rows with %d scans", from, got, len(store.scans))
		}
		store.scans = nil
		store.mu.Unlock()
	}
}

func TestCorrelatedSubqueriesReadOnlyTheirRows(t *testing.T) {
	db, store := serveJoinTables(t)
	for _, items := range []string{
		"(SELECT id FROM big WHERE id = a.id) AS x FROM big a",
		"x FROM big a, LATERAL (SELECT id AS x FROM big WHERE id = a.id) b",
		"x FROM big a, LATERAL (SELECT id AS x FROM big WHERE k = a.k AND id BETWEEN a.id AND a.id) b",
	} {
		got := query(t, db, "SELECT SUM(x) FROM (SELECT "+items+" WHERE a.id <= 200) q")
		store.mu.Lock()
		last := store.scans[len(store.scans)-1].Conditions
		store.mu.Unlock()
		if got != "20100" || len(last) == 0 || last[len(last)-1].Column != "id" {
			t.Errorf("%s: got %s, and the last scan has the conditions %v", items, got, last)
		}
	}
}

func TestStarOverCommonColumns(t *testing.T) {
	const with = "WITH a AS (SELECT 1 AS w, 2 AS x), b AS (SELECT 3 AS y, 2 AS x), c AS (SELECT 4 AS z, 3 AS y) "
	checkResults(t, serve(t, newMemoryStore()), []queryCase{
		{with + "SELECT a.*, b.* FROM a JOIN b USING (x)", "1|2|3|2"},
		{with + "SELECT * FROM a JOIN b USING (X) JOIN c USING (y)", "3|2|1|4"},
		{with + "SELECT * FROM a NATURAL JOIN b NATURAL RIGHT JOIN c", "3|4|2|1"},
		{with + "SELECT * FROM a JOIN b USING (x), a d", "2|1|3|1|2"},
		{with + "SELECT * FROM a, b UNION SELECT * FROM b, c ORDER BY w DESC LIMIT 1", "3|2|4|3"},
	})
}
