package main

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/ports"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
)

// TestProcessesTakeNoProxy checks that datanodes and frontends don't use the proxy of the
// environment, which is for external servers. With two replicas, the datanodes call each other.
func TestProcessesTakeNoProxy(t *testing.T) {
	suite.E2E(t)
	proxy, err := ports.NewConnCounter()
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"HTTPS_PROXY": "http://" + proxy.Addr, "NO_PROXY": "", "no_proxy": ""} {
		t.Setenv(name, value)
	}
	// Go never uses a proxy for loopback addresses and for "localhost". It does for "Localhost".
	named := func(addr string) string { return strings.Replace(addr, "127.0.0.1", "Localhost", 1) }
	m := membertest.Open(t, memberConfig(t, "m1"))
	cl := connect(t, m.GRPCAddr())
	addrs := freeAddrs(t, 4)
	for i, addr := range addrs[:2] {
		id := []string{"1", "2"}[i]
		startTSDB(t, "datanode "+id, "datanode", "--node-id", id, "--metasrv", named(m.GRPCAddr()),
			"--listen", addr, "--advertise", named(addr), "--data-dir", t.TempDir())
	}
	startTSDB(t, "frontend", "frontend", "--metasrv", named(m.GRPCAddr()), "--mysql-listen", addrs[2], "--http-listen", addrs[3])
	eventually(t, "the nodes are live", func() bool {
		return isLive(t, cl, 1, named(addrs[0])) && isLive(t, cl, 2, named(addrs[1])) && isLive(t, cl, 101, addrs[2])
	})
	db, err := (&local.Frontend{MySQL: addrs[2]}).OpenDB("public")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for _, statement := range []string{"CREATE TABLE t (k INT PRIMARY KEY) COMMENT 'replicas=2'", "INSERT INTO t VALUES (1)"} {
		if _, err := db.ExecContext(t.Context(), statement); err != nil {
			t.Errorf("%s: %v", statement, err)
		}
	}
	if n := proxy.Close(); n > 0 {
		t.Errorf("the proxy got %d connections", n)
	}
}
