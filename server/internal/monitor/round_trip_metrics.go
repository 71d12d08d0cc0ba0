package monitor

import (
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/roundtrip"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxMetricZones limits the zones in the metrics, because each node may name its own zone.
const maxMetricZones = 16

var (
	memberRoundTripDesc = prometheus.NewDesc("metasrv_member_round_trip_seconds",
		"Round trip from this member to another member. Absent while it is unknown, or the link is down.", []string{"member"}, nil)
	memberLinkDesc = prometheus.NewDesc("metasrv_member_link",
		"1 for the state of this member's link to another member (up, lossy, stalled or down), else 0.", []string{"member", "state"}, nil)
	nodeRoundTripDesc = newClusterMetricDesc("node_round_trip_seconds",
		"Median round trip from the nodes of a zone to the metasrv leader, for the first 16 zones by name.", "zone")
	zoneRoundTripDesc = newClusterMetricDesc("zone_round_trip_seconds",
		"Median round trip from the datanodes of a zone to the datanodes that they ping in to_zone, for the first 16 zones by name.", "zone", "to_zone")
)

var linkStateLabels = map[metasrvpb.MemberLink_State]string{
	metasrvpb.MemberLink_STATE_UP: "up", metasrvpb.MemberLink_STATE_LOSSY: "lossy",
	metasrvpb.MemberLink_STATE_STALLED: "stalled", metasrvpb.MemberLink_STATE_DOWN: "down",
}

func microsToSeconds(us uint64) float64 { return float64(us) / 1e6 }

// collectLinks exports the links of this member.
func collectLinks(out chan<- prometheus.Metric, links []*metasrvpb.MemberLink) {
	for _, l := range links {
		if us := l.GetRoundTripUs(); us > 0 {
			out <- prometheus.MustNewConstMetric(memberRoundTripDesc, prometheus.GaugeValue, microsToSeconds(us), l.GetMemberId())
		}
		for state, label := range linkStateLabels {
			is := 0.0
			if l.GetState() == state {
				is = 1
			}
			out <- prometheus.MustNewConstMetric(memberLinkDesc, prometheus.GaugeValue, is, l.GetMemberId(), label)
		}
	}
}

// zoneRoundTrips has the round trips that nodes report, in microseconds, by the zone of the node.
type zoneRoundTrips struct {
	toLeader map[string][]uint64
	toZones  map[string][]*metasrvpb.PeerRoundTrip
}

func roundTripsByZone(nodes []heartbeat.NodeStatus) zoneRoundTrips {
	zoneOf := map[uint64]string{}
	for _, n := range nodes {
		zoneOf[uint64(n.ID)] = n.Record.GetInfo().GetLabels()["zone"]
	}
	zones := slices.Compact(slices.Sorted(maps.Values(zoneOf)))
	zones = zones[:min(len(zones), maxMetricZones)]
	maps.DeleteFunc(zoneOf, func(_ uint64, zone string) bool { return !slices.Contains(zones, zone) })

	r := zoneRoundTrips{toLeader: map[string][]uint64{}, toZones: map[string][]*metasrvpb.PeerRoundTrip{}}
	for _, n := range nodes {
		from, ok := zoneOf[uint64(n.ID)]
		if !ok {
			continue
		}
		if n.RoundTripUs > 0 {
			r.toLeader[from] = append(r.toLeader[from], n.RoundTripUs)
		}
		for _, p := range n.PeerRoundTrips {
			if to, ok := zoneOf[p.GetNodeId()]; ok {
				r.toZones[from] = append(r.toZones[from], &metasrvpb.PeerRoundTrip{Zone: to, RoundTripUs: p.GetRoundTripUs()})
			}
		}
	}
	return r
}

func (r zoneRoundTrips) collect(gauge func(desc *prometheus.Desc, value float64, labels ...string)) {
	for zone, all := range r.toLeader {
		gauge(nodeRoundTripDesc, microsToSeconds(roundtrip.Median(all)), zone)
	}
	for zone, peers := range r.toZones {
		for _, to := range roundtrip.ByZone(peers) {
			gauge(zoneRoundTripDesc, microsToSeconds(to.Micros), zone, to.Name)
		}
	}
}
