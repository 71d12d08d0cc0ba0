package monitor

import (
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxStopNotices limits the notices of reserved stops. The lists of nodes and members show all.
const maxStopNotices = 10

// stopNotices has a notice for the reserved nodes of each holder, and one for its members.
func stopNotices(s *snapshot) (notices []health.Problem) {
	type group struct {
		holder   string
		isMember bool
	}
	var order []group
	byGroup := map[group][]*metasrvpb.StopReservation{}
	for _, r := range s.reservedStops {
		g := group{holder: r.GetHolder(), isMember: r.GetMemberId() != ""}
		if byGroup[g] == nil {
			order = append(order, g)
		}
		byGroup[g] = append(byGroup[g], r)
	}
	for _, g := range order[:min(len(order), maxStopNotices)] {
		notices = append(notices, health.StopsReserved(byGroup[g]))
	}
	return notices
}
