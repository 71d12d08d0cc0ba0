package frontend_test

import (
	"net/http"
	"strings"
	"testing"
)

func TestRowThatNoQueryCouldReturnIsRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("stores 64 MiB")
	}
	s := start(t, 1)
	s.exec("CREATE TABLE t (ts DATETIME PRIMARY KEY, a LONGTEXT, b LONGBLOB) COMMENT 'merge_mode=last_non_null'")
	const insert = "INSERT INTO t VALUES ('1970-01-01', REPEAT(REPEAT('x', 1024), 63 * 1024), "
	if _, err := s.db.Exec(insert + "REPEAT(REPEAT('x', 1024), 1025))"); err == nil || !strings.Contains(err.Error(), "1118") {
		t.Errorf("INSERT: got %v, want error 1118", err)
	}
	s.exec(insert + "NULL)")
	value := strings.Repeat("x", 1<<20+1)
	status, text := s.post("", `t b="`+value+`" 1`+"\n"+`t b="`+value+`" 0`)
	if status != http.StatusBadRequest || !strings.Contains(text, "line 2: the row would have more than 64 MiB, which no query could return dropped=1") {
		t.Errorf("a merge: %d %s", status, text)
	}
	if got := s.query("SELECT LENGTH(b) FROM t ORDER BY 1"); got != "NULL\n1048577" {
		t.Errorf("the lengths are %q", got)
	}
}
