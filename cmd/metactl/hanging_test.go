package main

import (
	"context"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// listenOnly returns a listener that accepts connections and never responds, such as a stopped
// process.
func listenOnly(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// An endpoint that never responds leaves the others enough time: the members are known, and all of
// them are asked.
func TestOneMemberHangs(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	timeout := shortTimeout
	c := startCluster(t, "healthy")
	t.Cleanup(c.stop)
	hanging := listenOnly(t)
	c.members[1].stop()
	c.members[1].addr = hanging.Addr().String()
	endpoints := hanging.Addr().String() + "," + c.members[0].addr
	for command, wants := range map[string][]string{
		"status": {"does not respond: no response in time. Start member m2 on its machine", "m3 "},
		"hash":   {"does not respond: no response in time", "m1 ", "m3 "},
	} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			out, says, _ := runApp(t, command, "--timeout", timeout.String(), "--endpoints", endpoints)
			for _, want := range wants {
				if !strings.Contains(out+says, want) {
					t.Errorf("%q is missing in\n%s%s", want, out, says)
				}
			}
			if strings.Count(says, "no response in time") != 1 {
				t.Errorf("one member hangs, but it says %q", says)
			}
		})
	}
}

// Behind tunnels, members respond at the endpoints, but not at the addresses that they advertise.
// If the endpoints lead to all members, nobody waits for the other addresses.
func TestMembersBehindTunnels(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	p := probe.Prober{Connect: func(endpoint string) (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///"+endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	}}
	for _, m := range c.members {
		p.Endpoints = append(p.Endpoints, m.addr)
		m.addr = listenOnly(t).Addr().String()
	}
	ctx, cancel := context.WithTimeout(t.Context(), ctltest.Timeout)
	defer cancel()
	results := p.Cluster(ctx).Results
	if ctx.Err() != nil {
		t.Error("the members were asked until the time was up")
	}
	if len(results) != 3 {
		t.Errorf("%d results", len(results))
	}
	for i, response := range results {
		if response.Err != nil || response.Endpoint != p.Endpoints[i] {
			t.Errorf("%s: %v", response.Endpoint, response.Err)
		}
	}
}
