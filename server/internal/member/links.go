package member

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv/internal/roundtrip"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// OwnLinks returns this member's links to the other members. It is empty for a simulated node.
func (m *Member) OwnLinks() []*metasrvpb.MemberLink {
	if node, ok := m.Node.(interface{ Links() []*peerpb.Link }); ok {
		return linkInfos(node.Links())
	}
	return nil
}

// linksOf returns the links of any member. Only the metasrv leader knows those of other members.
func (m *Member) linksOf(other raftfsm.Member) []*metasrvpb.MemberLink {
	if other.Record.GetId() == m.ID() {
		return m.OwnLinks()
	}
	return linkInfos(other.Report.GetLinks())
}

// linkInfos converts links to API messages, sorted by id.
func linkInfos(links []*peerpb.Link) (infos []*metasrvpb.MemberLink) {
	for _, l := range links {
		info := &metasrvpb.MemberLink{MemberId: l.GetMemberId(), RoundTripUs: l.GetRoundTripUs()}
		switch l.GetState() {
		case peerpb.LinkState_LINK_STATE_UP:
			info.State = metasrvpb.MemberLink_STATE_UP
		case peerpb.LinkState_LINK_STATE_LOSSY:
			info.State = metasrvpb.MemberLink_STATE_LOSSY
		case peerpb.LinkState_LINK_STATE_DOWN:
			info.State = metasrvpb.MemberLink_STATE_DOWN
			info.RoundTripUs = 0
		case peerpb.LinkState_LINK_STATE_UNSPECIFIED:
		}
		infos = append(infos, info)
	}
	slices.SortFunc(infos, func(a, b *metasrvpb.MemberLink) int { return cmp.Compare(a.GetMemberId(), b.GetMemberId()) })
	return infos
}

// majorityRoundTrip returns the field majority_round_trip_us of one of the members.
func majorityRoundTrip(from *metasrvpb.Member, members []*metasrvpb.Member) uint64 {
	voters := 0
	var reached []uint64
	for _, to := range members {
		if !to.GetVoter() {
			continue
		}
		voters++
		if us := roundtrip.Link(from, to).GetRoundTripUs(); us > 0 {
			reached = append(reached, us)
		}
	}
	needed := voters / 2 // the member's own vote completes the majority
	if !from.GetVoter() || needed == 0 || len(reached) < needed {
		return 0
	}
	slices.Sort(reached)
	return reached[needed-1]
}
