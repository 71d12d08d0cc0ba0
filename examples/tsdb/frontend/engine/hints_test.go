package engine

import (
	"strings"
	"testing"
)

func TestHintsWarn(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE t (k INT)")
	exec(t, db, "SET unique_checks=0")
	for _, hint := range []string{"LOCK TABLES t READ LOCAL", "CREATE INDEX i ON t (K)", "LOCK TABLES t WRITE", "ALTER TABLE t DISABLE KEYS"} {
		exec(t, db, hint)
		if got := query(t, db, "SHOW WARNINGS"); strings.Count(got, "has no effect") != 1 {
			t.Errorf("%s warns %q", hint, got)
		}
	}
}
