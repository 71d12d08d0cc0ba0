package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
)

// waitLimit is the timeout for every condition that a test waits for.
const waitLimit = 60 * time.Second

// memberConfig returns the configuration of a metasrv member. Every member except m1 waits until it
// is added to the cluster.
func memberConfig(t *testing.T, id string) server.Config {
	t.Helper()
	addrs := freeAddrs(t, 3)
	cfg := membertest.SocketConfig(t)
	cfg.NodeID = id
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = addrs[0], addrs[1], addrs[2]
	// A stall of a busy machine must not let a lease or a registration expire.
	cfg.HeartbeatInterval, cfg.RegionLease = 4*time.Second, 12*time.Second
	cfg.SuspectAfter, cfg.DownAfter = 12*time.Second, time.Minute
	if id != "m1" {
		cfg.InitialClusterState = raftfsm.ClusterExisting
	}
	return cfg
}

func freeAddrs(t *testing.T, n int) []string {
	t.Helper()
	addrs, err := ports.ReserveAddrs(n)
	if err != nil {
		t.Fatal(err)
	}
	return addrs
}

func connect(t *testing.T, endpoints ...string) *client.Client {
	t.Helper()
	cl, err := client.New(client.Config{Endpoints: endpoints, CallTimeout: waitLimit})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })
	return cl
}

// startTSDB starts a process of tsdb. The test may end it earlier.
func startTSDB(t *testing.T, name string, args ...string) *proc.Process {
	t.Helper()
	p, err := local.Start(t.TempDir(), name, os.Args[0], []string{runAsTSDB + "=1"}, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of %s:\n%s", name, p.Output())
		}
		p.Resume()
		p.Kill()
	})
	return p
}

var eventually = testwait.Poller{Timeout: waitLimit, Interval: 20 * time.Millisecond}.Until

// isLive reports whether a node is live and has the given address.
func isLive(t *testing.T, cl *client.Client, id uint64, addr string) bool {
	t.Helper()
	resp, err := cl.Cluster().GetNode(t.Context(), &metasrvpb.GetNodeRequest{NodeId: id})
	return err == nil && resp.GetNode().GetState() == metasrvpb.NodeState_NODE_STATE_LIVE && resp.GetNode().GetPeer().GetAddr() == addr
}

// expectExit waits until a process has exited, and checks its output.
func expectExit(t *testing.T, p *proc.Process, want string) {
	t.Helper()
	eventually(t, p.Name+" ends", p.Exited)
	if text := p.Output(); !strings.Contains(text, want) {
		t.Errorf("%s ended with\n%s\nwant\n%s", p.Name, text, want)
	}
}
