package frontend_test

import (
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// readingFrom returns a connection that has set tsdb_read_from.
func (s *system) readingFrom(choice string) *sql.DB {
	s.t.Helper()
	db := s.openSQL(s.anyone)
	s.t.Cleanup(func() { _ = db.Close() })
	db.SetMaxOpenConns(1)
	if _, err := db.Exec("SET tsdb_read_from = " + choice); err != nil {
		s.t.Fatal(err)
	}
	return db
}

// TestReadFrom checks the plan of each choice, and that each choice sees the latest write during
// a drain, a failover and the return of a datanode.
func TestReadFrom(t *testing.T) {
	s := startSystem(&system{t: t, zone: "zone-2"}, 3)
	s.exec("CREATE TABLE t (k INT PRIMARY KEY) COMMENT 'replicas=3' PARTITION BY HASH (k) PARTITIONS 3")
	connections := map[string]*sql.DB{}
	for choice, order := range map[string]string{
		"DEFAULT":  `node \d, then node \d, then node \d \(leader\)`,
		"'zone'":   `node 2.*, then .*, then .*`,
		"'LEADER'": `node \d \(leader\)`,
	} {
		connections[choice] = s.readingFrom(choice)
		s.eventually("the plan for "+choice, func() bool {
			lines, _ := tryQuery(connections[choice], "EXPLAIN SELECT COUNT(*) FROM t")
			return len(regexp.MustCompile(`(?m): `+order+`$`).FindAllString(strings.Join(lines, "\n"), -1)) == 3
		})
	}
	written := 0
	readAndWrite := func() {
		t.Helper()
		for choice, db := range connections {
			count, err := tryQuery(db, "SELECT COUNT(*) FROM t")
			rows, scanErr := tryQuery(db, "SELECT k FROM t")
			if err != nil || scanErr != nil || count[0] != fmt.Sprint(written) || len(rows) != written {
				t.Fatalf("%s: count %v, %v; %d rows, %v; want %d", choice, count, err, len(rows), scanErr, written)
			}
			written++
			s.exec(fmt.Sprintf("INSERT INTO t VALUES (%d)", written))
		}
	}
	readAndWrite()
	if testing.Short() {
		return
	}
	s.startDatanode(4, "127.0.0.1:0", t.TempDir())
	s.eventually("the datanode is live", func() bool { return s.live() == 5 })
	if _, err := s.client.Cluster().StartProcedure(t.Context(), &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: 1}},
	}); err != nil {
		t.Fatal(err)
	}
	s.eventually("the datanode is drained", func() bool {
		readAndWrite()
		resp, err := s.client.Cluster().GetNode(t.Context(), &metasrvpb.GetNodeRequest{NodeId: 1})
		return err == nil && resp.GetNode().GetReplicas() == 0
	})
	stopped := s.stopDatanode(2)
	readAndWrite()
	s.startDatanode(2, stopped.addr, stopped.dir)
	s.eventually("all replicas are in sync", func() bool {
		readAndWrite()
		return s.allInSync()
	})
}

// TestReadFromErrors also shows that each kind of read gets the choice of its connection.
func TestReadFromErrors(t *testing.T) {
	s := start(t, 1)
	s.exec("CREATE TABLE t (k INT PRIMARY KEY)")
	for _, statement := range []string{"SET tsdb_read_from = 'nearest'", "SET tsdb_read_from = NULL", "SET GLOBAL tsdb_read_from = 'leader'"} {
		if _, err := s.db.Exec(statement); err == nil || !strings.Contains(err.Error(), "tsdb_read_from") {
			t.Errorf("%s: %v", statement, err)
		}
	}
	db := s.readingFrom("'zone'")
	for _, statement := range []string{
		"SELECT * FROM t", "SELECT COUNT(*) FROM t", "SELECT (SELECT MAX(k) FROM t)", "EXPLAIN SELECT * FROM t",
		"SELECT * FROM t JOIN (SELECT MAX(k) AS m FROM t) l ON k = m", "INSERT INTO t SELECT k + 1 FROM t",
	} {
		if _, err := tryQuery(db, statement); err == nil || !strings.Contains(err.Error(), "--zone") {
			t.Errorf("%s on a frontend without a zone: %v", statement, err)
		}
		s.query(statement)
	}
}
