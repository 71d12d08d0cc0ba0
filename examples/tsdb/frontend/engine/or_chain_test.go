package engine

import (
	"fmt"
	"strings"
	"testing"
)

// TestManyAlternatives checks queries with very many conditions joined by OR.
func TestManyAlternatives(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (host VARCHAR(10) PRIMARY KEY, n BIGINT)")
	exec(t, db, "INSERT INTO m VALUES ('h1', 1), ('h2', NULL), ('other', 399), ('x', 400)")
	var hosts, numbers []string
	for i := range 400 {
		hosts, numbers = append(hosts, fmt.Sprintf("host = 'h%d'", i)), append(numbers, fmt.Sprintf("n = %d", i))
	}
	all := strings.Join(hosts, " OR ") + " OR " + strings.Join(numbers, " OR ")
	for _, c := range []queryCase{
		{"SELECT host FROM m WHERE %s ORDER BY host", "h1\nh2\nother"},
		{"SELECT host FROM m WHERE NOT (%s)", "x"},
		{"SELECT host FROM m WHERE host <> 'h1' AND (%s OR host LIKE 'x%%') ORDER BY host", "h2\nother\nx"},
		{"SELECT a.host FROM m a JOIN (SELECT * FROM m WHERE %s) b ON a.host = b.host ORDER BY a.host", "h1\nh2\nother"},
	} {
		if got := query(t, db, fmt.Sprintf(c.query, all)); got != c.want {
			t.Errorf("%s: %q, want %q", c.query, got, c.want)
		}
	}
	plan := query(t, db, "EXPLAIN SELECT host FROM m WHERE "+all)
	if strings.Count(plan, "in(") != 2 || strings.Contains(plan, "= 'h1'") {
		t.Errorf("the conditions are tried one by one: %.300s", plan)
	}
}
