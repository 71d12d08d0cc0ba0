package server

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/internal/ports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// freeAddr returns a free address on loopback.
func freeAddr(t *testing.T) string {
	t.Helper()
	addrs, err := ports.ReserveAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	return addrs[0]
}

// A new cluster needs all its initial members. A majority is not enough.
func TestInitialMemberSaysWhomItWaitsFor(t *testing.T) {
	cfg := testConfig(t)
	cfg.RaftAddr = freeAddr(t)
	missing := freeAddr(t)
	cfg.InitialClusterState = raftfsm.ClusterNew
	cfg.InitialCluster = []raftfsm.Server{{ID: cfg.NodeID, RaftAddr: cfg.RaftAddr}, {ID: "absent", RaftAddr: missing}}
	s, err := Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	conn, err := grpc.NewClient(s.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	want := "all initial members of the new cluster: absent at " + missing + " does not answer"
	eventually(t, "the status says it", func() bool {
		status, err := metasrvpb.NewClusterClient(conn).Status(timeout(t), &metasrvpb.StatusRequest{})
		return err == nil && status.GetWaitsFor() == want
	})
	for _, c := range s.monitor.Readiness() {
		if c.Err != nil && (!strings.Contains(c.Err.Error(), want) || strings.Contains(c.Err.Error(), "majority")) {
			t.Errorf("check %s says %q, want %q", c.Name, c.Err, want)
		}
	}
}

// A member that still waits for its cluster has files, but needs --initial-cluster.
func TestWaitingMemberNeedsItsInitialCluster(t *testing.T) {
	cfg := testConfig(t)
	cfg.RaftAddr = freeAddr(t)
	other := raftfsm.Server{ID: "other", RaftAddr: freeAddr(t)}
	cfg.InitialCluster = []raftfsm.Server{{ID: cfg.NodeID, RaftAddr: cfg.RaftAddr}, other}
	s, err := Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.InitialCluster = []raftfsm.Server{other}
	want := "add " + cfg.NodeID + "=" + cfg.RaftAddr
	if err := mustRefuse(t, cfg); err.Flag != "initial-cluster" || !strings.Contains(err.Message, want) {
		t.Errorf("got %v, want --initial-cluster: …%s…", err, want)
	}
}
