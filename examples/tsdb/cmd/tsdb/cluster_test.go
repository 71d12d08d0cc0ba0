package main

import (
	"os"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// startCluster starts members, datanodes and a frontend as processes, and waits until they respond.
// The datanodes and the frontend run this test binary.
func startCluster(t *testing.T, size local.ClusterSize) *local.Cluster {
	t.Helper()
	bin, err := suite.Programs("metasrv")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(runAsTSDB, "1")
	c, err := local.New(t.TempDir(), local.Binaries{Metasrv: bin + "/metasrv", TSDB: os.Args[0]}, size)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	if err := c.StartAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

// This is the one test of make test that starts a cluster of processes.
func TestRowsSurviveTheLossOfTheLeaderAndOfADatanode(t *testing.T) {
	if testing.Short() {
		t.Skip("-short starts no processes")
	}
	c := startCluster(t, local.ClusterSize{Members: 3, Datanodes: 3, Frontends: 1})
	defer c.Kill() // an orderly stop would wait for handovers
	db, err := c.Frontends[0].OpenDB("public")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	d := &database{T: t, db: db, rows: map[string]int{}}
	d.create("earlier", 6, 3)

	cl := connect(t, c.Endpoints()...)
	var leader *local.Member
	eventually(t, "a member leads, and all replicas are in sync", func() bool {
		leader = c.Leader(t.Context())
		return leader != nil && local.AllReplicasInSync(t.Context(), cl)
	})
	leader.Kill()
	c.Datanodes[0].Process.Kill()
	d.write("earlier")
	d.create("later", 2, 2)
}
