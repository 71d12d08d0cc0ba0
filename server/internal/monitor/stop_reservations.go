package monitor

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/stops"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// validStops returns the reservations, without those of members that have restarted or are removed.
func validStops(view state.View, now state.LeaderTime, members map[string]memberState) *storagepb.StopReservations {
	current := stops.Current(view, now)
	current.Stops = slices.DeleteFunc(current.Stops, func(s *storagepb.StopRecord) bool {
		member, isMember := members[s.MemberId]
		hasRestarted := member.processID != 0 && s.ProcessId != 0 && member.processID != s.ProcessId
		return s.MemberId != "" && (!isMember || hasRestarted)
	})
	return current
}

func describeStops(reserved *storagepb.StopReservations, now state.LeaderTime) []*metasrvpb.StopReservation {
	return seq.Map(reserved.Stops, func(s *storagepb.StopRecord) *metasrvpb.StopReservation {
		return &metasrvpb.StopReservation{NodeId: s.NodeId, MemberId: s.MemberId, Holder: s.Holder, RemainingMs: s.DeadlineMs - uint64(now)}
	})
}

// reservations returns the reserved stops. Only the metasrv leader knows which have ended, so the
// other members return none.
func (m *Monitor) reservations(view state.View) []*metasrvpb.StopReservation {
	leadership, leads := m.member.Leadership()
	if !leads {
		return nil
	}
	now := leadership.Now()
	if len(stops.Current(view, now).Stops) == 0 {
		return nil
	}
	return describeStops(validStops(view, now, m.memberStates()), now)
}

// NodeReservations has the reserved stops of nodes.
type NodeReservations map[metasrv.NodeID]*metasrvpb.StopReservation

// NodeReservations returns the reserved stops of nodes. It is empty on a follower.
func (m *Monitor) NodeReservations(view state.View) NodeReservations {
	byNode := NodeReservations{}
	for _, r := range m.reservations(view) {
		if r.MemberId == "" {
			byNode[metasrv.NodeID(r.NodeId)] = r
		}
	}
	return byNode
}

// MemberReservations returns the reserved stops of members. It is empty on a follower.
func (m *Monitor) MemberReservations() []*metasrvpb.StopReservation {
	return slices.DeleteFunc(m.reservations(m.member.View()), func(r *metasrvpb.StopReservation) bool { return r.MemberId == "" })
}

// StoppingMembers implements raftfsm.Config.ReservedStops.
func (m *Monitor) StoppingMembers() []string {
	if !m.serving.Load() {
		return nil
	}
	return seq.Map(m.MemberReservations(), (*metasrvpb.StopReservation).GetMemberId)
}
