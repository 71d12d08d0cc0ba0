package cluster_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// silent returns an address that accepts connections and never responds, as a stopped process does.
func silent(t *testing.T) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	return listener
}

// blackHole returns an address whose packets get lost, as behind a firewall. The kernel drops them
// because the queue of the listener is full.
func blackHole(t *testing.T) string {
	t.Helper()
	listener := silent(t)
	raw, err := listener.(*net.TCPListener).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var shortened error
	if err := raw.Control(func(fd uintptr) { shortened = syscall.Listen(int(fd), 0) }); err != nil || shortened != nil {
		t.Fatal(err, shortened)
	}
	for range 10 {
		conn, err := net.DialTimeout("tcp", listener.Addr().String(), 100*time.Millisecond)
		if err != nil {
			return listener.Addr().String()
		}
		t.Cleanup(func() { _ = conn.Close() })
	}
	t.Fatal("the listener still accepts connections")
	return ""
}

// registerUnreachable registers a datanode that sends heartbeats. It returns the address.
func registerUnreachable(t *testing.T, b *fixture, id uint64, addr string) string {
	t.Helper()
	registered := make(chan struct{}, 1)
	task := client.NewHeartbeatTask(b.client, client.HeartbeatConfig{
		Peer:         &metasrvpb.Peer{Id: id, Addr: addr},
		NodeInfo:     &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, StorageUuid: "unreachable"},
		OnRegistered: func(uint64) { registered <- struct{}{} },
	})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- task.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	<-registered
	return addr
}

// TestTableIsCreatedWithoutUnreachableNodes checks datanodes that send heartbeats but can't be
// reached, each for another reason. Tables must be created on the other datanodes. metasrv gives an
// id to each plan, so the ids of the tables tell how many plans the frontend has tried.
func TestTableIsCreatedWithoutUnreachableNodes(t *testing.T) {
	suite.E2E(t)
	// Not parallel: the other datanodes must accept a connection within the frontend's 1 s.
	b := begin(t, 2)
	b.Cluster = b.another(t, cluster.Config{Timeout: waitLimit, SchemaAge: time.Nanosecond})
	why := []string{
		"datanode 3 can't be reached at " + registerUnreachable(t, b, 3, freeAddr(t)) + ": connection refused",
		"datanode 4 can't be reached at " + registerUnreachable(t, b, 4, silent(t).Addr().String()) + ": no response in time",
		"datanode 5 can't be reached at " + registerUnreachable(t, b, 5, blackHole(t)) + ": i/o timeout",
	}
	const first = 1024
	for i, plans := range []metasrv.TableID{2, 3} { // the second creation knows whom it can't reach
		if table := create(t, b, 10, 2); table.ID >= first+plans {
			t.Errorf("creation %d: %d plans, want %d", i, table.ID-first+1, plans)
		}
		if err := b.DropTable(t.Context(), b.Name("public", "t")); err != nil {
			t.Fatal(err)
		}
	}
	err := b.CreateTable(t.Context(), newTable(b, 10, 3))
	if !errors.Is(err, metasrv.ErrTooFewDatanodes) || !strings.Contains(err.Error(), strings.Join(why, "; ")) {
		t.Errorf("three replicas on two datanodes that can be reached:\n%v\nwant\n%s", err, strings.Join(why, "; "))
	}
	if _, err := b.Table(t.Context(), b.Name("public", "t")); !errors.Is(err, metasrv.ErrTableNotFound) {
		t.Errorf("table of a failed creation: %v", err)
	}
}

// With a long ConnectTimeout, a creation still waits for a silent datanode after the default time.
func TestCreationWaitsForConnectTimeout(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	b := begin(t, 0)
	registerUnreachable(t, b, 1, silent(t).Addr().String())
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	err := b.CreateTable(ctx, newTable(b, 1, 1))
	if err == nil || errors.Is(err, metasrv.ErrNoLiveDatanode) {
		t.Errorf("the creation has not waited until its deadline: %v", err)
	}
}
