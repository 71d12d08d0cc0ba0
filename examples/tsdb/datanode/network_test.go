package datanode_test

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/raftfsm/memnet"
)

var (
	// networks has the *memnet.Host of each running *testing.T.
	networks sync.Map
	lastPort atomic.Uint32
)

// simulated runs a test in simulated time, with a network of its own. The files are real. So leases
// and timeouts are independent of the speed of the machine.
func simulated(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		networks.Store(t, new(memnet.Net).Host("127.0.0.1"))
		t.Cleanup(func() { networks.Delete(t) })
		test(t)
	})
}

// network returns the network of a test that is called by simulated.
func network(t *testing.T) *memnet.Host {
	t.Helper()
	stored, _ := networks.Load(t)
	host, ok := stored.(*memnet.Host)
	if !ok {
		t.Fatal("a test that needs the network must be called by simulated")
	}
	return host
}

// freeAddr returns a new address in the simulated network.
func freeAddr() string { return fmt.Sprintf("127.0.0.1:%d", 1024+lastPort.Add(1)%60000) }

func listen(t *testing.T) net.Listener {
	t.Helper()
	listener, err := network(t).Listen(freeAddr())
	if err != nil {
		t.Fatal(err)
	}
	return listener
}

// serve runs a server until the test ends, and returns its address.
func serve(t *testing.T, server *grpc.Server) (addr string) {
	t.Helper()
	listener := listen(t)
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	t.Cleanup(func() {
		server.Stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return listener.Addr().String()
}

func dialOptions(t *testing.T) []grpc.DialOption {
	t.Helper()
	return []grpc.DialOption{grpc.WithContextDialer(network(t).Dial), grpc.WithTransportCredentials(insecure.NewCredentials())}
}

func dial(t *testing.T, addr string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(addr, dialOptions(t)...)
	if err != nil {
		t.Fatal(err)
	}
	return conn
}
