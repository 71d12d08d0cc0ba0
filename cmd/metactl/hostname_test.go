package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
)

// byName replaces the IP address in the addresses of a fake cluster by the host name localhost.
func (c *fakeCluster) byName() (endpoints []string) {
	for _, m := range c.members {
		endpoints = append(endpoints, strings.Replace(m.addr, "127.0.0.1", "localhost", 1))
	}
	return endpoints
}

// Endpoints may have host names, although members tell their IP addresses. A member that is down is
// then listed once, with its id.
func TestMemberIsKnownByItsHostName(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	endpoints := c.byName()
	c.members[1].stop()
	out, says, code := runApp(t, "status", "--endpoints", strings.Join(endpoints, ","))
	if code != failure.ExitDegraded || strings.Count(out, "no response") != 1 || strings.Count(says, "\n") != 1 {
		t.Errorf("exit code %d, prints\n%s\nsays\n%s", code, out, says)
	}
	if want := endpoints[1] + " does not respond: " + probe.MsgConnectionRefused + ". Start member m2 on its machine"; !strings.Contains(says, want) {
		t.Errorf("says %q, want %q", says, want)
	}
}

// Another port of a member may be among the endpoints. The error then doesn't say that nothing
// responds there, and names the setting to correct.
func TestEndpointAtAnotherPort(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	other := startOtherPort(t)
	_, says, code := runApp(t, "status", "--endpoints", strings.Join(slices.Concat(c.byName(), []string{other}), ","))
	want := "metactl: " + other + " " + probe.MsgNoGRPC +
		" No member of the cluster has this address. If the member was just added, start it. " +
		"If it was removed or has moved, correct --endpoints or METACTL_ENDPOINTS: " +
		"metactl status --endpoints " + strings.Join(c.byName(), ",") + "\n"
	if code != failure.ExitDegraded || says != want {
		t.Errorf("exit code %d, says %q, want %q", code, says, want)
	}
}
