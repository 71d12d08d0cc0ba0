package server

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/raftfsm"
)

// freeNames returns addresses with the host name localhost and free ports.
func freeNames(t *testing.T, count int) []string {
	t.Helper()
	addrs, err := ports.ReserveAddrs(count)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, a := range addrs {
		names = append(names, strings.Replace(a, "127.0.0.1", "localhost", 1))
	}
	return names
}

// A host name in a raft address must not be resolved before it is stored, so that it is resolved at
// each dial. The same holds for an advertised address. Clients get the resolved address on which a
// member listens if it advertises no other one.
func TestMembersAreFoundedByNames(t *testing.T) {
	t.Parallel()
	names := freeNames(t, 9)
	var initial []raftfsm.Server
	for i := range 3 {
		initial = append(initial, raftfsm.Server{ID: fmt.Sprintf("m%d", i+1), RaftAddr: names[i]})
	}
	var members []*Server
	for i, f := range initial {
		cfg := testConfig(t)
		cfg.NodeID, cfg.RaftAddr, cfg.GRPCAddr, cfg.HTTPAddr = f.ID, f.RaftAddr, names[3+i], names[6+i]
		cfg.InitialCluster, cfg.InitialClusterState = initial, raftfsm.ClusterNew
		if i == 0 {
			cfg.RaftAddr, cfg.AdvertiseRaftAddr, cfg.AdvertiseGRPCAddr = resolved(names[0]), names[0], names[3]
		}
		members = append(members, startNamed(t, cfg))
	}
	eventually(t, "each member knows the names of all", func() bool {
		for _, s := range members {
			known := s.Node().Members()
			if len(known) != len(initial) {
				return false
			}
			for i, m := range known {
				grpcAddr := resolved(names[3+i])
				if i == 0 {
					grpcAddr = names[3]
				}
				if m.Record.GetRaftAddr() != names[i] || m.Record.GetGrpcAddr() != grpcAddr || m.Record.GetHttpAddr() != resolved(names[6+i]) {
					return false
				}
			}
		}
		return true
	})
}

// resolved returns the address to which a name from freeNames resolves.
func resolved(name string) string {
	addr, err := net.ResolveTCPAddr("tcp", name)
	if err != nil {
		return err.Error()
	}
	return addr.String()
}

// Earlier releases stored resolved addresses. Such a cluster must keep working when its members are
// started with host names.
func TestMembersKnownByAddressAreStartedWithNames(t *testing.T) {
	t.Parallel()
	names := freeNames(t, 3)
	var initial []raftfsm.Server
	var configs []Config
	var members []*Server
	for i, name := range names {
		_, port, _ := net.SplitHostPort(name)
		initial = append(initial, raftfsm.Server{ID: fmt.Sprintf("m%d", i+1), RaftAddr: "127.0.0.1:" + port})
	}
	for _, f := range initial {
		cfg := testConfig(t)
		cfg.NodeID, cfg.RaftAddr, cfg.InitialCluster, cfg.InitialClusterState = f.ID, f.RaftAddr, initial, raftfsm.ClusterNew
		configs = append(configs, cfg)
		members = append(members, startNamed(t, cfg))
	}
	if err := members[0].WaitReady(timeout(t)); err != nil {
		t.Fatal(err)
	}
	for i, name := range names {
		if err := members[i].Close(); err != nil {
			t.Fatal(err)
		}
		configs[i].RaftAddr, configs[i].Version = name, "renamed"
		members[i] = startNamed(t, configs[i])
	}
	eventually(t, "each restarted member has published its record", func() bool {
		for _, m := range members[0].Node().Members() {
			if m.Record.GetVersion() != "renamed" {
				return false
			}
		}
		return true
	})
	joins := testConfig(t)
	joins.NodeID, joins.RaftAddr, joins.InitialClusterState = "m4", freeNames(t, 1)[0], raftfsm.ClusterExisting
	joined := startNamed(t, joins)
	eventually(t, "a member that was started with a name is added by its address", func() bool {
		for _, m := range members {
			_, _ = m.Node().AddMember(timeout(t), raftfsm.Server{ID: "m4", RaftAddr: joined.RaftAddr()}, raftfsm.MemberChangeOptions{})
		}
		return joined.Node().Status().CaughtUp
	})
}

func startNamed(t *testing.T, cfg Config) *Server {
	t.Helper()
	s, err := Start(cfg)
	if err != nil {
		t.Fatalf("start member %s at %s: %v", cfg.NodeID, cfg.RaftAddr, err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}
