package consoletest

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/console"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const develVersion = "devel-v0.4.1-0.20270104122534-47a1a8056215+dirty"

// podAPI responds like a cluster on Kubernetes, whose names and addresses are long.
type podAPI struct{ grpc.ClientConnInterface }

func (podAPI) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	switch resp := reply.(type) {
	case *metasrvpb.WhoAmIResponse:
		resp.Header = &metasrvpb.ResponseHeader{Member: "metasrv-0-47a1a805"}
		resp.Role = metasrvpb.Role_ROLE_ADMIN
	case *metasrvpb.GetHealthResponse:
		resp.State = "healthy"
	case *metasrvpb.ListMembersResponse:
		resp.Members = []*metasrvpb.Member{podMember(0), podMember(1), podMember(2)}
		resp.Members[0].Leader = true
		resp.Members[2].SilentMs = 100_000
	case *metasrvpb.ListNodesResponse:
		resp.Nodes = []*metasrvpb.Node{podNode(0), podNode(1), podNode(2), podNode(3)}
		resp.Nodes[2].State = metasrvpb.NodeState_NODE_STATE_DOWN
		resp.Nodes[2].Drain = metasrvpb.NodeDrain_NODE_DRAIN_DRAINING
		resp.Nodes[3].Info.Role = metasrvpb.NodeRole_NODE_ROLE_FRONTEND
		resp.Nodes[3].Info.Labels["name"] = "metasrv-frontends-7d9f8b6c54-x2x4z"
	}
	return nil
}

func podMember(ordinal int) *metasrvpb.Member {
	return &metasrvpb.Member{
		Id: fmt.Sprintf("metasrv-%d-47a1a805", ordinal), HttpAddr: fmt.Sprintf("metasrv-%d.metasrv-members.db.svc:3004", ordinal),
		Voter: true, Version: develVersion, Zone: new("eu-central-1a"), MajorityRoundTripUs: 1200,
		Links: []*metasrvpb.MemberLink{{MemberId: "metasrv-0-47a1a805", RoundTripUs: 1200}},
	}
}

func podNode(ordinal uint64) *metasrvpb.Node {
	name := fmt.Sprint("metasrv-datanodes-", ordinal)
	return &metasrvpb.Node{
		Peer: &metasrvpb.Peer{Id: 10001 + ordinal, Addr: name + ".metasrv-datanodes.db.svc:4001"},
		Info: &metasrvpb.NodeInfo{
			Build: develVersion, Labels: map[string]string{"name": name, "zone": "eu-central-1a"},
			Capacity: &metasrvpb.Capacity{RcusPerSecond: 20_000, WcusPerSecond: 20_000, DiskBytes: 500 << 30, MemoryBytes: 16 << 30},
		},
		Stat:  &metasrvpb.NodeStat{CpuUsage: 0.42, MemoryUsedBytes: 900 << 20, DiskUsedBytes: 120 << 30},
		State: metasrvpb.NodeState_NODE_STATE_LIVE, RegisteredAtMs: time.Now().Add(-300 * time.Hour).UnixMilli(),
		Replicas: 3000, RegionLeaders: 1000, RcusPerSecond: 12_345, WcusPerSecond: 6789, RoundTripUs: 1200,
		PeerRoundTrips: []*metasrvpb.PeerRoundTrip{{Zone: "eu-central-1b", RoundTripUs: 1200}, {Zone: "eu-central-1c", RoundTripUs: 1400}},
	}
}

func TestTablesWithNamesOfPodsAreNotClipped(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	b := startBrowser(t)
	server := httptest.NewServer(console.New(podAPI{}))
	defer server.Close()
	defer b.open("about:blank")
	b.emulate(1400, "light")
	for name, path := range map[string]string{"members": "/", "nodes": "/nodes"} {
		b.open(server.URL + path)
		b.see(".scroll", ".db.svc:")
		if *screenshotDir != "" {
			check(t, os.WriteFile(filepath.Join(*screenshotDir, "pods-"+name+".png"), run(b, chromedp.FullScreenshot(100)), 0o644))
		}
		if hidden := run(b, chromedp.Evaluate[int]("(e => e.scrollWidth - e.clientWidth)(document.querySelector('.scroll'))")); hidden > 0 {
			t.Errorf("%d pixels of the table of %s are hidden", hidden, name)
		}
	}
}
