package e2e

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/ports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A proxy in the environment is for external servers. Neither metactl nor a member that forwards a
// request uses it.
func TestProcessesTakeNoProxy(t *testing.T) {
	proxy, err := ports.NewConnCounter()
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"HTTPS_PROXY": "http://" + proxy.Addr, "NO_PROXY": "", "no_proxy": ""} {
		t.Setenv(name, value)
	}
	c := prepareCluster(t, t.TempDir())
	// Go never uses a proxy for loopback addresses and for "localhost". It does for "Localhost".
	named := func(m *member) string { return strings.Replace(m.GRPC, "127.0.0.1", "Localhost", 1) }
	for _, m := range c.members {
		m.args = []string{"--advertise-grpc-addr", named(m)}
	}
	c.startAll()
	follower := c.follower()
	resp := &metasrvpb.PutResponse{}
	if err := follower.conn.Invoke(t.Context(), "/greptime.v1.meta.Store/Put", &metasrvpb.PutRequest{Key: []byte("k")}, resp); err != nil ||
		resp.GetHeader().GetError() != nil {
		t.Errorf("a forwarded request: %v, %v", resp.GetHeader(), err)
	}
	if out, err := exec.Command(metactl, "member", "list", "--timeout", waitLimit.String(), "--endpoints", named(follower)).CombinedOutput(); err != nil {
		t.Errorf("metactl: %v\n%s", err, out)
	}
	if n := proxy.Close(); n > 0 {
		t.Errorf("the proxy got %d connections", n)
	}
}
