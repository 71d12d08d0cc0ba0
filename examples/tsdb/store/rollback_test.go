package store_test

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/store"
)

func TestSaveRollback(t *testing.T) {
	t.Parallel()
	r := create(t, open(t, t.TempDir()), definition(keyed()))
	save := func() string {
		dir := t.TempDir()
		if err := r.SaveRollback(t.Context(), store.Position{Epoch: 2, Seq: 1}, dir); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	for _, host := range []string{"a", "b", "c"} {
		write(t, r, host, rowsOf(t, keyed(), []any{host, int64(1), 0.5}))
	}
	lines, err := os.ReadFile(filepath.Join(save(), "writes.jsonl"))
	if hosts := regexp.MustCompile(`"[abc]"`).FindAllString(string(lines), -1); fmt.Sprint(hosts) != `["b" "c"]` {
		t.Errorf("saved: %s, %v", lines, err)
	}

	unlogged := []store.Write{{ID: []byte("d"), Rows: rowsOf(t, keyed(), []any{"d", int64(1), 0.5})}}
	if _, err := r.Append(t.Context(), 2, unlogged, false, 3); err != nil {
		t.Fatal(err)
	}
	copies, _ := filepath.Glob(filepath.Join(save(), "*.db"))
	db, err := sql.Open("sqlite", strings.Join(copies, ","))
	if err != nil {
		t.Fatal(err)
	}
	var rows int
	if err := errors.Join(db.QueryRowContext(t.Context(), "SELECT count(*) FROM data").Scan(&rows), db.Close()); err != nil || rows != 4 {
		t.Errorf("the copy has %d rows: %v", rows, err)
	}
}
