package store_test

import (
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
	testSaveRollback(t, create(t, open(t, t.TempDir()), definition(keyed())))
	testSaveRollback(t, create(t, open(t, t.TempDir()), definition(firstVersion(keyed()))))
}

func testSaveRollback(t *testing.T, r *store.Replica) {
	save := func() string {
		dir := t.TempDir()
		if err := r.SaveRollback(t.Context(), store.Position{Epoch: 2, Seq: 1}, dir); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	for _, host := range []string{"a", "b", "c"} {
		rows := rowsOf(t, keyed(), []any{host, int64(1), 0.5})
		rows.Columns[2].SparseRows = []uint32{0}
		write(t, r, host, rows)
	}
	lines, err := os.ReadFile(filepath.Join(save(), "writes.jsonl"))
	if hosts := regexp.MustCompile(`"[abc]"`).FindAllString(string(lines), -1); fmt.Sprint(hosts) != `["b" "c"]` || strings.Contains(string(lines), "sparse") {
		t.Errorf("saved: %s, %v", lines, err)
	}

	// The log lacks this position, so the other log may lack even the first record.
	dir := t.TempDir()
	must(t, r.SaveRollback(t.Context(), store.Position{Epoch: 3, Seq: 1}, dir))
	if whole, _ := filepath.Glob(filepath.Join(dir, "*.db")); len(whole) != 1 || numberIn(t, whole[0], "SELECT count(c0) FROM data") != 3 {
		t.Errorf("the copies are %v, want one with all rows", whole)
	}

	unlogged := []store.Write{{ID: []byte("d"), Rows: rowsOf(t, keyed(), []any{"d", int64(1), 0.5})}}
	if _, err := r.Append(t.Context(), 2, unlogged, false, 3); err != nil {
		t.Fatal(err)
	}
	copies, _ := filepath.Glob(filepath.Join(save(), "*.db"))
	if rows := numberIn(t, strings.Join(copies, ","), "SELECT count(c0) FROM data WHERE c2 = 0.5"); rows != 4 {
		t.Errorf("the copy has %d rows", rows)
	}
}
