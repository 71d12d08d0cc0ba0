package engine

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// TestRowsNeedMemory checks that an INSERT is refused while other writes occupy the memory for
// writes. It must free its own memory, also after an error.
func TestRowsNeedMemory(t *testing.T) {
	store := newMemoryStore()
	db := serve(t, store)
	exec(t, db, "CREATE TABLE t (k INT PRIMARY KEY, v LONGTEXT)")
	free := func() (available int) {
		t.Helper()
		var all []*cluster.Reservation
		for {
			r := store.Reserve()
			all = append(all, r)
			if r.Grow(1<<20) != nil {
				break
			}
			available++
		}
		_, err := db.Exec("INSERT INTO t VALUES (1, REPEAT('x', 1048576))")
		if err == nil || !strings.Contains(err.Error(), "1205") {
			t.Errorf("INSERT without memory: %.100v, want error 1205", err)
		}
		for _, r := range all {
			r.Release()
		}
		return available
	}
	before := free()
	exec(t, db, "INSERT INTO t VALUES (1, REPEAT('x', 1048576)), (2, REPEAT('y', 1048576))")
	execFails(t, db, "INSERT INTO t VALUES (3, REPEAT('x', 1048576)), (3, 'twice')", "1062")
	if after := free(); after != before {
		t.Errorf("after some statements, %d MiB are free, %d before", after, before)
	}
}
