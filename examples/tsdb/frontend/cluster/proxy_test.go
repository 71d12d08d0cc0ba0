package cluster

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/conns"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/ports"
)

// proxiedVar is an environment variable for the child process of the test. It has the address to
// connect to.
const proxiedVar = "TSDB_TEST_PROXIED"

// TestConnectionsTakeNoProxy checks that connections to datanodes ignore a proxy in the
// environment.
func TestConnectionsTakeNoProxy(t *testing.T) {
	suite.E2E(t)
	if addr := os.Getenv(proxiedVar); addr != "" {
		n := newDatanodePool(nil, conns.Config{Cluster: func() uint64 { return 0 }})
		defer func() { _ = n.Close() }()
		node, err := n.datanode(client.Endpoint{Addr: addr})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := node.CreateRegion(t.Context(), &tsdbpb.CreateRegionRequest{}); status.Code(err) != codes.Unimplemented {
			t.Errorf("the datanode was not reached: %v", err)
		}
		return
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	datanode := grpc.NewServer()
	tsdbpb.RegisterDatanodeServer(datanode, tsdbpb.UnimplementedDatanodeServer{})
	served := make(chan error, 1)
	go func() { served <- datanode.Serve(listener) }()
	defer func() {
		datanode.Stop()
		<-served
	}()
	proxy, err := ports.NewConnCounter()
	if err != nil {
		t.Fatal(err)
	}
	// Go reads the proxy variables only once, so the test needs a child process. Go never uses a
	// proxy for a loopback address. It does for 0.0.0.0, which also reaches this machine.
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestConnectionsTakeNoProxy$")
	child.Env = append(os.Environ(), "NO_PROXY=", "no_proxy=", "HTTPS_PROXY=http://"+proxy.Addr,
		proxiedVar+"="+strings.Replace(listener.Addr().String(), "127.0.0.1", "0.0.0.0", 1))
	if out, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	if n := proxy.Close(); n > 0 {
		t.Errorf("the proxy got %d connections", n)
	}
}
