package engine

import (
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// TestErrorNumbers checks the MySQL codes of errors. Client libraries distinguish errors by their
// codes.
func TestErrorNumbers(t *testing.T) {
	db := serve(t, newMemoryStore())
	exec(t, db, "CREATE TABLE m (host VARCHAR(10) PRIMARY KEY, n BIGINT)")
	exec(t, db, "INSERT INTO m VALUES ('a', 1)")
	for _, q := range []string{
		"SELECT x FROM m", "SELECT m.x FROM m", "SELECT a.x FROM m a", "SELECT n FROM m WHERE x = 1", "SELECT n FROM m WHERE m.x = 1",
		"SELECT n FROM m ORDER BY x", "SELECT n FROM m ORDER BY m.x", "SELECT n FROM m ORDER BY 5", "SELECT n FROM m GROUP BY x",
		"SELECT n FROM m GROUP BY 5", "SELECT n FROM m GROUP BY n HAVING x > 1", "SELECT a.n FROM m a JOIN m b ON a.x = b.n",
		"SELECT a.n FROM m a JOIN m b USING (x)", "SELECT s.x FROM (SELECT n FROM m) s", "INSERT INTO m (host, x) VALUES ('a', 1)",
		"INSERT INTO m (host, n) VALUES ('a', x)", "INSERT INTO m (host, n) SELECT host, x FROM m", "REPLACE INTO m (x) VALUES (1)",
	} {
		_, err := tryQuery(db, q)
		e, ok := errors.AsType[*mysql.MySQLError](err)
		if !ok || e.Number != 1054 || string(e.SQLState[:]) != "42S22" || !strings.Contains(e.Message, "x") && !strings.Contains(e.Message, "5") {
			t.Errorf("%s: %v, want error 1054 (42S22)", q, err)
		}
	}
	checkRefusals(t, db, []failure{
		{"SELECT n FROM m a JOIN m b ON a.n = b.n", 1052, "n"},
		{"SELECT n FROM m WHERE max(n) > 1", 1111, "HAVING"},
		{"SELECT sum(sum(n)) FROM m GROUP BY host", 1111, "subquery"},
		{"SELECT nothing(n) FROM m", 1305, "nothing"},
		{"SELECT abs(n, n) FROM m", 1582, "abs"},
		{"SELECT @@nothing", 1193, "nothing"},
		{"INSERT INTO m (host, n) VALUES ('a')", 1136, "number of values"},
	})
}

// TestOnlyRefusedWritesAreRepeated checks the error codes after which clients repeat a statement by
// themselves. Such a code is allowed only if no row was stored.
func TestOnlyRefusedWritesAreRepeated(t *testing.T) {
	store := newMemoryStore()
	db := serve(t, store)
	exec(t, db, "CREATE TABLE m (n INT)")
	for _, c := range []struct {
		err  error
		code uint16
	}{
		{&cluster.OverloadedError{RetryAfter: 3 * time.Second}, 1205},
		{errors.Join(metasrv.ErrOverloaded.With("metasrv gets too many requests"), metasrv.ErrOutcomeUnknown), 1105},
	} {
		store.mu.Lock()
		store.writeErr = c.err
		store.mu.Unlock()
		_, err := db.ExecContext(t.Context(), "INSERT INTO m VALUES (1)")
		if e, ok := errors.AsType[*mysql.MySQLError](err); !ok || e.Number != c.code || string(e.SQLState[:]) != "HY000" {
			t.Errorf("write that failed with %q: %v, want error %d (HY000)", c.err, err, c.code)
		}
	}
}

// TestKilledStatements checks that a killed statement fails with the right error, and that its
// connection stays usable.
func TestKilledStatements(t *testing.T) {
	store := newMemoryStore()
	addr := serveAt(t, store)
	victim, killer := open(t, addr), open(t, addr)
	victim.SetMaxOpenConns(1)
	exec(t, victim, "CREATE TABLE m (n INT PRIMARY KEY)")
	exec(t, victim, "INSERT INTO m VALUES (1), (2)")
	id := query(t, victim, "SELECT CONNECTION_ID()")
	for _, c := range []struct {
		statement string
		stalls    bool
	}{
		{"SELECT SLEEP(60)", false},
		{"SELECT SLEEP(60) FROM m", false},
		{"SELECT n FROM m", true},
		{"SELECT count(*) FROM m", true},
		{"SELECT n FROM m ORDER BY n", true},
		{"SELECT a.n FROM m a JOIN m b ON a.n = b.n", true},
		{"INSERT INTO m VALUES (3)", true},
		{"INSERT INTO m SELECT n + 10 FROM m", true},
	} {
		store.mu.Lock()
		store.stalls = c.stalls
		store.mu.Unlock()
		ended := make(chan error, 1)
		go func() {
			_, err := tryQuery(victim, c.statement)
			ended <- err
		}()
		err := killUntil(t, killer, id, ended)
		if e, ok := errors.AsType[*mysql.MySQLError](err); !ok || e.Number != 1317 || string(e.SQLState[:]) != "70100" {
			t.Errorf("%s: %v, want error 1317 (70100)", c.statement, err)
		}
		if again := query(t, victim, "SELECT CONNECTION_ID()"); again != id {
			t.Fatalf("%s: killing the statement ended connection %s", c.statement, id)
		}
	}
}

// killUntil kills the statement of a connection as soon as it runs. It returns the error of the
// statement.
func killUntil(t *testing.T, killer *sql.DB, id string, ended <-chan error) error {
	t.Helper()
	for {
		exec(t, killer, "KILL QUERY "+id)
		select {
		case err := <-ended:
			return err
		case <-time.After(10 * time.Millisecond):
		case <-t.Context().Done():
			t.Fatal("the statement doesn't end")
		}
	}
}
