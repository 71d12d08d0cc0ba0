package nodecmd

import (
	"fmt"
	"strings"

	"github.com/metasrv/metasrv/internal/roundtrip"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func hasRoundTrips(n *metasrvpb.Node) bool {
	return n.GetRoundTripUs() > 0 || len(n.GetPeerRoundTrips()) > 0
}

// zoneRoundTripsText formats the round trips of n to other datanodes, such as "a=0.2ms,b=30ms".
// Datanodes without a zone have only the time.
func zoneRoundTripsText(n *metasrvpb.Node) string {
	var texts []string
	for _, zone := range roundtrip.ByZone(n.GetPeerRoundTrips()) {
		text := roundtrip.Format(zone.Micros)
		if zone.Name != "" {
			text = zone.Name + "=" + text
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ",")
}

// roundTripsText formats each round trip of n.
func roundTripsText(n *metasrvpb.Node) string {
	var texts []string
	if us := n.GetRoundTripUs(); us > 0 {
		texts = append(texts, roundtrip.Format(us)+" to the metasrv leader")
	}
	for _, p := range n.GetPeerRoundTrips() {
		text := fmt.Sprintf("%s to node %d", roundtrip.Format(p.GetRoundTripUs()), p.GetNodeId())
		if p.GetZone() != "" {
			text += " (zone " + p.GetZone() + ")"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ", ")
}
