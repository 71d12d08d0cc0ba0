package member

import (
	"slices"

	"github.com/metasrv/metasrv/internal/roundtrip"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// linkInfos converts links to API messages.
func linkInfos(links []*peerpb.Link) (infos []*metasrvpb.MemberLink) {
	for _, l := range links {
		info := &metasrvpb.MemberLink{MemberId: l.GetMemberId(), RoundTripUs: l.GetRoundTripUs()}
		switch l.GetState() {
		case peerpb.LinkState_LINK_STATE_UP:
			info.State = metasrvpb.MemberLink_STATE_UP
		case peerpb.LinkState_LINK_STATE_LOSSY:
			info.State = metasrvpb.MemberLink_STATE_LOSSY
		case peerpb.LinkState_LINK_STATE_STALLED:
			info.State = metasrvpb.MemberLink_STATE_STALLED
		case peerpb.LinkState_LINK_STATE_DOWN:
			info.State = metasrvpb.MemberLink_STATE_DOWN
			info.RoundTripUs = 0
		case peerpb.LinkState_LINK_STATE_UNSPECIFIED:
		}
		infos = append(infos, info)
	}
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
		if l := roundtrip.Link(from, to); l.GetRoundTripUs() > 0 && l.GetState() != metasrvpb.MemberLink_STATE_STALLED {
			reached = append(reached, l.GetRoundTripUs())
		}
	}
	needed := voters / 2 // the member's own vote completes the majority
	if !from.GetVoter() || needed == 0 || len(reached) < needed {
		return 0
	}
	slices.Sort(reached)
	return reached[needed-1]
}
