package client

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/ports"
)

// proxiedVar is set in the environment of a process that also has a proxy there. It has the address
// that this process calls.
const proxiedVar = "METASRV_TEST_PROXIED"

// The client ignores the proxy of the environment.
func TestConnectionsTakeNoProxy(t *testing.T) {
	suite.E2E(t)
	if addr := os.Getenv(proxiedVar); addr != "" {
		if err := rangeAll(t.Context(), dial(t, nil, addr)); err != nil {
			t.Error(err)
		}
		return
	}
	m := startMember(t)
	newFakeCluster().lead(m)
	proxy, err := ports.NewConnCounter()
	if err != nil {
		t.Fatal(err)
	}
	// Go reads the proxy settings only once, so the test needs another process. Go never uses a
	// proxy for loopback addresses. It does for 0.0.0.0, which also reaches this machine.
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestConnectionsTakeNoProxy$")
	child.Env = append(os.Environ(), "NO_PROXY=", "no_proxy=", "HTTPS_PROXY=http://"+proxy.Addr,
		proxiedVar+"="+strings.Replace(m.addr, "127.0.0.1", "0.0.0.0", 1))
	if out, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	if n := proxy.Close(); n > 0 {
		t.Errorf("the proxy got %d connections", n)
	}
}
