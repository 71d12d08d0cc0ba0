package engine

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

func TestHandshakeReportsAutocommit(t *testing.T) {
	conn, err := net.Dial("tcp", serveAt(t, newMemoryStore()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const headerBytes, statusOffset = 4, 16
	packet := make([]byte, 64)
	if _, err := io.ReadFull(conn, packet); err != nil {
		t.Fatal(err)
	}
	_, afterVersion, _ := bytes.Cut(packet[headerBytes:], []byte{0})
	if status := binary.LittleEndian.Uint16(afterVersion[statusOffset:]); status != mysql.ServerStatusAutocommit {
		t.Errorf("status %#x, want autocommit", status)
	}
}

func TestRollbackFailsOnlyAfterUncommittedWrites(t *testing.T) {
	const off, insert = "SET AUTOCOMMIT = 0;", "INSERT INTO t VALUES (1);"
	for _, c := range []struct {
		statements string
		writeErr   error
		fails      bool
	}{
		{off + insert, nil, true},
		{off + "REPLACE INTO t SELECT 1", nil, true},
		{off + insert + off + "SELECT * FROM t; SHOW CREATE TABLE t; SHOW KEYS FROM t; DESCRIBE t; USE public", nil, true},
		{off + insert, metasrv.ErrNotReady, true},
		{off + insert, &cluster.OverloadedError{}, false},
		{insert + off, metasrv.ErrNotReady, false},
		{off + "INSERT INTO t SELECT * FROM t", nil, false},
		{off + insert + "COMMIT", nil, false},
		{off + insert + "SET AUTOCOMMIT = 1", nil, false},
		{off + insert + "CREATE TABLE u (k INT)", nil, false},
	} {
		t.Run(c.statements, func(t *testing.T) {
			store := newMemoryStore()
			store.writeErr = c.writeErr
			db := serve(t, store)
			exec(t, db, "CREATE TABLE t (k INT)")
			for statement := range strings.SplitSeq(strings.TrimSuffix(c.statements, ";"), ";") {
				if _, err := db.Exec(statement); err != nil && c.writeErr == nil {
					t.Fatal(err)
				}
			}
			if c.fails {
				execFails(t, db, "ROLLBACK", "ROLLBACK can't take back")
			}
			exec(t, db, "ROLLBACK")
		})
	}
}
