package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/tracing/tracingtest"
)

// TestTraceFromFrontendToDisks checks that one trace has a statement or a write of a client, its
// requests to metasrv down to the write of the log, and its requests to the datanode down to the
// stored rows.
func TestTraceFromFrontendToDisks(t *testing.T) {
	suite.E2E(t)
	received := tracingtest.Start(t, "http/protobuf")
	c := startCluster(t, local.ClusterSize{Members: 1, Datanodes: 1, Frontends: 1})
	leader := c.Members[0] // the only member leads until the end, also on a busy machine
	db, err := c.Frontends[0].OpenDB("public")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	const frontend, datanode = "tsdb-frontend 101: ", "tsdb-datanode 1: "
	member := "metasrv " + leader.ID + ": "
	logged := func(root, method string) []string {
		return []string{
			frontend + root, frontend + "call " + method, frontend + method, member + method, member + "raft.propose", member + "raft.log_write",
		}
	}
	stored := func(root, method string, more ...string) []string {
		return append([]string{frontend + root, frontend + method, datanode + method}, more...)
	}
	const (
		plan, commit  = "metasrv.v1.Router/Create", "metasrv.v1.Catalog/CommitTable"
		create, write = "tsdb.v1.Datanode/CreateRegion", "tsdb.v1.Datanode/Write"
		statement     = "SQL statement"
		lines         = "line protocol write"
	)
	// On a busy machine, a request may fail. Then its spans are missing, and it is repeated.
	query := func(text string) (succeeded bool) {
		_, err := db.ExecContext(t.Context(), text)
		if err != nil {
			t.Logf("%s: %v", text, err)
		}
		return err == nil
	}
	tables, created := 0, 0
	received.AwaitTrace(func() {
		tables++
		if query(fmt.Sprintf("CREATE TABLE secret_%d (k BIGINT PRIMARY KEY, v VARCHAR(20))", tables)) {
			created = tables
		}
	}, tracingtest.IsRoot, logged(statement, plan), stored(statement, create), logged(statement, commit))

	received.AwaitTrace(func() {
		query(fmt.Sprintf("INSERT INTO secret_%d VALUES (1, 'secret')", created))
	}, tracingtest.IsRoot, stored(statement, write, datanode+"region.wait"), stored(statement, write, datanode+"region.store"),
		stored(statement, write, datanode+"region.replicate"))

	received.AwaitTrace(func() {
		query(fmt.Sprintf("SELECT v FROM secret_%d WHERE k = 1", created))
	}, tracingtest.IsRoot, []string{frontend + statement, datanode + "tsdb.v1.Datanode/Query"})

	// The first write of a measurement creates its table.
	received.AwaitTrace(func() {
		tables++
		resp, err := http.Post("http://"+c.Frontends[0].HTTP+"/write?db=public", "", strings.NewReader(fmt.Sprintf("secret_%d v=1", tables)))
		if err != nil {
			t.Log(err)
			return
		}
		resp.Body.Close()
	}, tracingtest.IsRoot, logged(lines, plan), stored(lines, create), logged(lines, commit), stored(lines, write, datanode+"region.store"))

	received.AwaitTrace(func() { query("SELECT * FROM secret_missing") }, func(s *tracingtest.Span) bool {
		return s.Status.GetMessage() == "1146" // MySQL's code for a missing table
	}, []string{frontend + statement})
	if text := received.Text(); strings.Contains(text, "secret") {
		t.Errorf("the spans have a name or a value: %s", text)
	}
}
