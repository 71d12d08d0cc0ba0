package main

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/tracing/tracingtest"
)

// startProcesses builds metasrv, and starts a member, a datanode and a frontend. The datanode
// and the frontend run this test binary.
func startProcesses(t *testing.T) (c *local.Cluster, leader *local.Member) {
	t.Helper()
	dir := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", dir+"/", "./cmd/metasrv")
	build.Dir = "../../../.."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build metasrv: %v\n%s", err, out)
	}
	t.Setenv(runAsTSDB, "1")
	c, err := local.New(dir, local.Binaries{Metasrv: dir + "/metasrv", TSDB: os.Args[0]}, local.ClusterSize{Members: 1, Datanodes: 1, Frontends: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	leader = c.Members[0] // the only member leads until the end, also on a busy machine
	if err := c.StartMember(leader); err != nil {
		t.Fatal(err)
	}
	if err := c.StartDatanode(c.Datanodes[0]); err != nil {
		t.Fatal(err)
	}
	if err := c.StartFrontend(c.Frontends[0]); err != nil {
		t.Fatal(err)
	}
	cl := connect(t, leader.GRPC)
	if err := c.Wait(t.Context(), "the cluster responds", func() bool {
		return c.Leader(t.Context()) == leader && local.CountLiveDatanodes(t.Context(), cl) == 1 && c.Frontends[0].Healthy(t.Context())
	}); err != nil {
		t.Fatal(err)
	}
	return c, leader
}

// TestTraceFromFrontendToDisks checks that one trace has a statement or a write of a client, its
// requests to metasrv down to the write of the log, and its requests to the datanode down to the
// stored rows.
func TestTraceFromFrontendToDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	received := tracingtest.Start(t, "http/protobuf")
	c, leader := startProcesses(t)
	db, err := c.Frontends[0].OpenDB("public")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	const frontend, datanode = "tsdb-frontend 101: ", "tsdb-datanode 1: "
	member := "metasrv " + leader.Name + ": "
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
