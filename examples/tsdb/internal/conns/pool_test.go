package conns_test

import (
	"errors"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/conns"
)

// startNode starts a server for health checks and returns its address.
func startNode(t *testing.T) string {
	t.Helper()
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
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
		Unused:  20 * time.Millisecond,
		Options: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
		Opened:  func(addr string, _ *grpc.ClientConn) { opened[addr]++ },
	})
	get := func(addr string) *grpc.ClientConn {
		t.Helper()
		c, err := pool.Get(addr)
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
	if _, err := pool.Get(used); !errors.Is(err, conns.ErrClosed) {
		t.Errorf("connection of a closed pool: %v, want ErrClosed", err)
	}
}
