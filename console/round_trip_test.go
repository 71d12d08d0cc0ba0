package console

import (
	"context"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// distantAPI has members and a node with round trips, and a member and a node without.
type distantAPI struct{ fakeAPI }

func (d *distantAPI) Invoke(ctx context.Context, method string, request, reply any, _ ...grpc.CallOption) error {
	err := d.fakeAPI.Invoke(ctx, method, request, reply)
	node := &metasrvpb.Node{
		Peer: &metasrvpb.Peer{Id: 1}, RoundTripUs: 1200,
		PeerRoundTrips: []*metasrvpb.PeerRoundTrip{{NodeId: 2, Zone: "b", RoundTripUs: 30_000}, {NodeId: 3, Zone: "a", RoundTripUs: 200}},
	}
	switch resp := reply.(type) {
	case *metasrvpb.ListMembersResponse:
		resp.Members = []*metasrvpb.Member{
			{Id: "m1", Leader: true, MajorityRoundTripUs: 31_000, Links: []*metasrvpb.MemberLink{{MemberId: "m2"}}},
			{Id: "m2", Links: []*metasrvpb.MemberLink{
				{MemberId: "m1", RoundTripUs: 32_000, State: metasrvpb.MemberLink_STATE_LOSSY}, {MemberId: "m3", State: metasrvpb.MemberLink_STATE_DOWN},
			}},
			{Id: "m3", Zone: new("eu-west-1c")},
		}
	case *metasrvpb.ListNodesResponse:
		resp.Nodes = []*metasrvpb.Node{node, {Peer: &metasrvpb.Peer{Id: 2}}}
	case *metasrvpb.GetNodeResponse:
		resp.Node = node
	}
	return err
}

func TestRoundTripsAreShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		console := New(&distantAPI{fakeAPI{empty: true}})
		wantPage(t, console, "/", "31\u00a0ms", "32\u00a0ms", "link to m1 lossy", "link to m3 down")
		wantPage(t, console, "/nodes", "1.2\u00a0ms", "a: 0.2\u00a0ms, b: 30\u00a0ms")
		wantPage(t, console, "/nodes/1", "1.2\u00a0ms", "30\u00a0ms to <a href=\"nodes/2\">node 2</a> in zone b")
	})
}

func TestZonesOfMembersAreShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantPage(t, New(&distantAPI{fakeAPI{empty: true}}), "/", "<th>Zone", "eu-west-1c")
	})
}
