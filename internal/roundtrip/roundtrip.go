// Package roundtrip estimates the network's round trip from pings, and prepares round trips for
// display. As in the protocol, a round trip is in microseconds, and 0 means unknown.
package roundtrip

import (
	"fmt"
	"maps"
	"slices"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// filterSize is the number of pings that a Filter remembers.
const filterSize = 5

// Filter estimates a round trip as the shortest of the last pings. Queues, retransmissions and busy
// processors only add time, so the shortest ping has waited least. The zero value has no pings.
type Filter struct {
	times [filterSize]time.Duration
	count int
}

// Add records the time of a successful ping.
func (f *Filter) Add(took time.Duration) {
	f.times[f.count%filterSize] = took
	f.count++
}

// Micros returns the round trip. It is unknown before the second ping, because the first one may
// have opened a connection.
func (f *Filter) Micros() uint64 {
	if f.count < 2 {
		return 0
	}
	shortest := slices.Min(f.times[:min(f.count, filterSize)])
	return uint64(max(1, shortest.Microseconds()))
}

// Median returns the median of at least one round trip, or the lower of the two middle ones.
func Median(all []uint64) uint64 { return slices.Sorted(slices.Values(all))[(len(all)-1)/2] }

// Zone is the median round trip to the datanodes of a zone.
type Zone struct {
	// Name is "" for the datanodes without a zone.
	Name   string
	Micros uint64
}

// ByZone groups round trips by zone, sorted by name.
func ByZone(peers []*metasrvpb.PeerRoundTrip) (zones []Zone) {
	byName := map[string][]uint64{}
	for _, p := range peers {
		byName[p.GetZone()] = append(byName[p.GetZone()], p.GetRoundTripUs())
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		zones = append(zones, Zone{name, Median(byName[name])})
	}
	return zones
}

// LinkToLeader returns the link of m to the metasrv leader, or nil. If m reports no such link, it
// returns the leader's link to m.
func LinkToLeader(m *metasrvpb.Member, members []*metasrvpb.Member) *metasrvpb.MemberLink {
	i := slices.IndexFunc(members, (*metasrvpb.Member).GetLeader)
	if i < 0 {
		return nil
	}
	if own := Link(m, members[i]); own != nil {
		return own
	}
	return Link(members[i], m)
}

// Link returns the link from one member to another, or nil.
func Link(from, to *metasrvpb.Member) *metasrvpb.MemberLink {
	for _, l := range from.GetLinks() {
		if l.GetMemberId() == to.GetId() {
			return l
		}
	}
	return nil
}

// Format returns a text such as "0.2ms" or "30ms". It returns "" for 0.
func Format(us uint64) string {
	switch ms := float64(us) / 1000; {
	case us == 0:
		return ""
	case ms < 9.95:
		return fmt.Sprintf("%.1fms", max(ms, 0.1))
	default:
		return fmt.Sprintf("%.0fms", ms)
	}
}
