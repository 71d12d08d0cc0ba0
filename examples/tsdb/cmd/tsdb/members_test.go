package main

import (
	"errors"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"
)

// addMember starts a member and makes it a voter.
func addMember(t *testing.T, cl *client.Client, cfg server.Config) *server.Server {
	t.Helper()
	m := membertest.Open(t, cfg)
	if _, err := cl.Maintenance().AddMember(t.Context(), &metasrvpb.AddMemberRequest{Id: cfg.NodeID, RaftAddr: cfg.RaftAddr}); err != nil {
		t.Fatal(err)
	}
	eventually(t, cfg.NodeID+" is promoted", func() bool {
		_, err := cl.Maintenance().PromoteMember(t.Context(), &metasrvpb.PromoteMemberRequest{Id: cfg.NodeID})
		if err != nil && !errors.Is(err, metasrv.ErrMemberNotCaughtUp) {
			t.Fatal(err)
		}
		return err == nil
	})
	return m
}

// TestMembersAreReplaced checks a datanode and a frontend that know one endpoint, m1.
//
//  1. m1 stops. The frontend continues with the other members.
//  2. m1 is replaced by m4, and two of the three members stop. Reads and writes continue after
//     the lease of the datanode has ended.
//  3. All members start again. The datanode and the frontend find them, although m1 is gone.
func TestMembersAreReplaced(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	var configs []server.Config
	var endpoints []string
	for _, id := range []string{"m1", "m2", "m3", "m4"} {
		cfg := memberConfig(t, id)
		configs, endpoints = append(configs, cfg), append(endpoints, cfg.GRPCAddr)
	}
	cl := connect(t, endpoints...)
	members := []*server.Server{membertest.Open(t, configs[0]), addMember(t, cl, configs[1]), addMember(t, cl, configs[2])}
	eventually(t, "all members have published their addresses", func() bool {
		resp, err := cl.Cluster().ListMembers(t.Context(), &metasrvpb.ListMembersRequest{})
		published := 0
		for _, m := range resp.GetMembers() {
			if m.GetGrpcAddr() != "" {
				published++
			}
		}
		return err == nil && published == 3
	})

	addrs := freeAddrs(t, 3)
	startTSDB(t, "datanode", "datanode", "--node-id", "1", "--metasrv", endpoints[0], "--listen", addrs[0], "--data-dir", t.TempDir())
	startTSDB(t, "frontend", "frontend", "--metasrv", endpoints[0], "--mysql-listen", addrs[1], "--http-listen", addrs[2], "--write-timeout", "1s")
	eventually(t, "the nodes are live", func() bool { return isLive(t, cl, 1, addrs[0]) && isLive(t, cl, 101, addrs[1]) })
	db, err := (&local.Frontend{MySQL: addrs[1]}).OpenDB("public")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	exec := func(statement string) error {
		_, err := db.ExecContext(t.Context(), statement)
		return err
	}
	check := func(when, statement string) {
		t.Helper()
		if err := exec(statement); err != nil {
			t.Fatalf("%s: %s: %v", when, statement, err)
		}
	}
	count := func() (n int, err error) {
		err = db.QueryRowContext(t.Context(), "SELECT count(*) FROM a").Scan(&n)
		return n, err
	}
	check("with all members", "CREATE TABLE a (k INT PRIMARY KEY)")
	// On a busy machine, a write may take longer than the short timeout.
	eventually(t, "a write with all members", func() bool { return exec("INSERT INTO a VALUES (1)") == nil })

	closeMember := func(i int) {
		t.Helper()
		if err := members[i].Close(); err != nil {
			t.Error(err)
		}
	}
	closeMember(0)
	check("without the endpoint", "CREATE TABLE b (k INT PRIMARY KEY)")
	if _, err := cl.Maintenance().RemoveMember(t.Context(), &metasrvpb.RemoveMemberRequest{Id: "m1", Shrink: true}); err != nil {
		t.Fatal(err)
	}
	members = append(members, addMember(t, cl, configs[3]))

	closeMember(1)
	closeMember(2)
	leaseEnd := time.Now().Add(configs[0].RegionLease)
	eventually(t, "a write without a lease", func() bool { return time.Now().After(leaseEnd) && exec("INSERT INTO a VALUES (2)") == nil })
	if n, err := count(); n == 0 || err != nil {
		t.Errorf("without a lease, a read returns %d rows, %v", n, err)
	}
	eventually(t, "m4 responds that there is no metasrv leader", func() bool {
		s, err := cl.ClusterOf(endpoints[3]).Status(t.Context(), &metasrvpb.StatusRequest{})
		return err == nil && s.GetLeader() == nil
	})

	closeMember(3)
	for _, cfg := range configs[1:] {
		membertest.Open(t, cfg)
	}
	eventually(t, "the datanode is live again", func() bool { return isLive(t, cl, 1, addrs[0]) })
	check("after the restart", "CREATE TABLE c (k INT PRIMARY KEY)")
}
