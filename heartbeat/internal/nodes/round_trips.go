package nodes

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxRoundTripUs is the longest plausible round trip: a minute.
const maxRoundTripUs = 60_000_000

// RoundTrips has the round trips in a node's last heartbeat. See heartbeat.NodeStatus.
type RoundTrips struct {
	LeaderUs uint64
	Peers    []*metasrvpb.PeerRoundTrip
}

// roundTripsOf returns the plausible round trips in a heartbeat of node, with each peer once.
func roundTripsOf(node metasrv.NodeID, req *metasrvpb.HeartbeatRequest) (r RoundTrips) {
	if req.GetRoundTripUs() <= maxRoundTripUs {
		r.LeaderUs = req.GetRoundTripUs()
	}
	reported := req.GetHealth().GetRoundTrips()
	for _, p := range reported[:min(len(reported), nodehealth.MaxEntries)] {
		i, repeated := slices.BinarySearchFunc(r.Peers, p.GetNodeId(), func(other *metasrvpb.PeerRoundTrip, id uint64) int {
			return cmp.Compare(other.GetNodeId(), id)
		})
		if us := p.GetRoundTripUs(); us > 0 && us <= maxRoundTripUs && !repeated && p.GetNodeId() != uint64(node) {
			r.Peers = slices.Insert(r.Peers, i, &metasrvpb.PeerRoundTrip{NodeId: p.GetNodeId(), RoundTripUs: us})
		}
	}
	return r
}
