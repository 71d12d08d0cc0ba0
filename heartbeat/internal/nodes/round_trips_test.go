package nodes

import (
	"math"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestImplausibleRoundTripsAreDropped(t *testing.T) {
	got := roundTripsOf(1, &metasrvpb.HeartbeatRequest{RoundTripUs: math.MaxUint64, Health: &metasrvpb.HealthReport{RoundTrips: []*metasrvpb.PeerRoundTrip{
		{NodeId: 6, RoundTripUs: 60, Zone: "claimed"}, {NodeId: 1, RoundTripUs: 10}, {NodeId: 2, RoundTripUs: 20}, {NodeId: 2, RoundTripUs: 21},
		{NodeId: 3}, {NodeId: 4, RoundTripUs: math.MaxUint64},
	}}})
	if got.LeaderUs != 0 {
		t.Errorf("the round trip to the leader is %d", got.LeaderUs)
	}
	want := []*metasrvpb.PeerRoundTrip{{NodeId: 2, RoundTripUs: 20}, {NodeId: 6, RoundTripUs: 60}}
	if !slices.EqualFunc(got.Peers, want, func(a, b *metasrvpb.PeerRoundTrip) bool { return proto.Equal(a, b) }) {
		t.Errorf("got %v, want %v", got.Peers, want)
	}
}

func TestRoundTripsAreBounded(t *testing.T) {
	report := &metasrvpb.HealthReport{}
	for id := range uint64(1000) {
		report.RoundTrips = append(report.RoundTrips, &metasrvpb.PeerRoundTrip{NodeId: id + 2, RoundTripUs: 1})
	}
	if got := roundTripsOf(1, &metasrvpb.HeartbeatRequest{Health: report}); len(got.Peers) != nodehealth.MaxEntries {
		t.Errorf("%d round trips are kept", len(got.Peers))
	}
}
