package conns_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/conns"
)

// startNode starts a server for health checks and returns its address.
func startNode(t *testing.T, options ...grpc.ServerOption) string {
	t.Helper()
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(options...)
	healthpb.RegisterHealthServer(server, health.NewServer())
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	t.Cleanup(func() {
		server.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return listener.Addr().String()
}

// TestUnusedConnectionsAreClosed checks that the pool closes an unused connection, but not a
// connection with a call in progress.
func TestUnusedConnectionsAreClosed(t *testing.T) {
	opened := map[string]int{}
	pool := conns.New(conns.Config{
		Cluster:     func() uint64 { return 7 },
		IdleTimeout: 20 * time.Millisecond,
		Options:     []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
		OnOpen:      func(to conns.Node, _ *grpc.ClientConn) { opened[to.Addr]++ },
	})
	get := func(addr string) *grpc.ClientConn {
		t.Helper()
		c, err := pool.Get(conns.Node{ID: 1, Addr: addr})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	moved, busy, used := startNode(t), startNode(t), startNode(t)
	call, err := healthpb.NewHealthClient(get(busy)).Watch(t.Context(), &healthpb.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := call.Recv(); err != nil {
		t.Fatal(err)
	}
	former := get(moved)
	if _, err := healthpb.NewHealthClient(former).Check(t.Context(), &healthpb.HealthCheckRequest{}, grpc.WaitForReady(true)); err != nil {
		t.Fatal(err)
	}
	for began := time.Now(); former.GetState() != connectivity.Shutdown; {
		get(used)
		if time.Since(began) > time.Minute {
			t.Fatal("the connection to a node that has moved is never closed")
		}
		time.Sleep(time.Millisecond)
	}
	get(busy)
	get(moved)
	if opened[busy] != 1 || opened[moved] != 2 {
		t.Errorf("connections opened: %d to the busy node, %d to the one that moved; want 1 and 2", opened[busy], opened[moved])
	}
	if err := pool.Close(); err != nil {
		t.Error(err)
	}
	if _, err := pool.Get(conns.Node{ID: 1, Addr: used}); !errors.Is(err, conns.ErrClosed) {
		t.Errorf("connection of a closed pool: %v, want ErrClosed", err)
	}
}

// A host name that leads to a datanode of another cluster is resolved again, and that datanode
// serves no request meanwhile.
func TestConnectionToTheWrongNodeIsReplaced(t *testing.T) {
	serve := func(cluster uint64) string {
		return startNode(t, client.Addressee{Cluster: func() uint64 { return cluster }, Node: 1}.ServerOptions()...)
	}
	var resolved atomic.Pointer[string]
	resolved.Store(new(serve(8)))
	var reported atomic.Pointer[conns.Node]
	report := func(node metasrv.NodeID, addr string, _ error) { reported.Store(&conns.Node{ID: node, Addr: addr}) }
	pool := conns.New(conns.Config{Cluster: func() uint64 { return 7 }, OnWrongNode: report, Options: []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", *resolved.Load())
		}),
	}})
	defer pool.Close()
	call := func() error {
		c, err := pool.Get(conns.Node{ID: 1, Addr: "datanode-1:4001"})
		if err == nil {
			_, err = healthpb.NewHealthClient(c).Check(t.Context(), &healthpb.HealthCheckRequest{}, grpc.WaitForReady(true))
		}
		return err
	}
	if err := call(); !client.IsWrongNode(err) {
		t.Fatalf("a call to the node of another cluster: %v", err)
	}
	if got := reported.Load(); got == nil || *got != (conns.Node{ID: 1, Addr: "datanode-1:4001"}) {
		t.Errorf("the refusal was reported for %v", got)
	}
	resolved.Store(new(serve(7)))
	for began := time.Now(); call() != nil; time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatalf("after the name is right: %v", call())
		}
	}
}

func TestUnixSocket(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", "node")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	healthpb.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	pool := conns.New(conns.Config{
		Cluster: func() uint64 { return 7 },
		Options: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()},
	})
	defer pool.Close()
	c, err := pool.Get(conns.Node{ID: 1, Addr: "unix:node"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := healthpb.NewHealthClient(c).Check(t.Context(), &healthpb.HealthCheckRequest{}); err != nil {
		t.Error(err)
	}
}
