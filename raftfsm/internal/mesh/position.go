package mesh

import (
	"slices"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// distanceStep is the difference of round trips below which two members are equally near.
const distanceStep = 10 * time.Millisecond

// Position summarizes the links of one voter to the other voters.
type Position struct {
	// Known is false for a member that reports no links, as members of earlier releases don't.
	Known bool
	// Reached and Down count the links that work and that don't. A new link is in neither.
	Reached, Down int
	// Clean is true if the links that are up give the member a majority. Poor is true if they
	// can't, even if all new links turn out to be up.
	Clean, Poor bool
	// Majority is the round trip in which the member hears from a majority. It is 0 if that is
	// unknown. A link that is down counts with its last round trip, because its member may return.
	Majority time.Duration
	// Fallback is like Majority, after the failure of one of the voters in that majority.
	Fallback time.Duration
}

// Voters has the links that each voter has reported, by the voter's id.
type Voters map[string][]*peerpb.Link

// PositionOf summarizes the links of the voter id. Its link to the member without counts as down,
// unless without is empty.
func (voters Voters) PositionOf(id, without string) Position {
	p := Position{Known: len(voters[id]) > 0}
	needed := len(voters) / 2
	var up, unmeasured int
	var roundTrips []time.Duration
	for _, l := range voters[id] {
		if _, votes := voters[l.GetMemberId()]; !votes {
			continue
		}
		if l.GetRoundTripUs() > 0 {
			roundTrips = append(roundTrips, time.Duration(l.GetRoundTripUs())*time.Microsecond)
		}
		switch state := l.GetState(); {
		case state == peerpb.LinkState_LINK_STATE_DOWN, l.GetMemberId() == without:
			p.Down++
		case state == peerpb.LinkState_LINK_STATE_UNSPECIFIED:
			unmeasured++
		case isFaulty(state), voters.findsFaulty(l.GetMemberId(), id):
			p.Reached++
		default:
			p.Reached++
			up++
		}
	}
	p.Clean = p.Known && up >= needed
	p.Poor = p.Known && up+unmeasured < needed
	if slices.Sort(roundTrips); needed > 0 && len(roundTrips) >= needed {
		p.Majority = roundTrips[needed-1]
		p.Fallback = roundTrips[min(needed, len(roundTrips)-1)]
	}
	return p
}

// isFaulty reports whether a link passes pings, but loses packets or drops large ones.
func isFaulty(state peerpb.LinkState) bool {
	return state == peerpb.LinkState_LINK_STATE_LOSSY || state == peerpb.LinkState_LINK_STATE_STALLED
}

// findsFaulty reports whether the voter from finds its link to the member to faulty. Either end of
// a link may notice that first.
func (voters Voters) findsFaulty(from, to string) bool {
	return slices.ContainsFunc(voters[from], func(l *peerpb.Link) bool { return l.GetMemberId() == to && isFaulty(l.GetState()) })
}

// ReachesMoreThan reports whether p surely reaches more voters than other. voters is their number.
func (p Position) ReachesMoreThan(other Position, voters int) bool {
	return p.Clean && other.Known && p.Reached > voters-1-other.Down
}

// IsWorseThan reports whether p would be the worse place for the metasrv leader.
func (p Position) IsWorseThan(other Position) bool {
	return p.Known && other.Known && (p.Down > other.Down || p.Poor && !other.Poor)
}

// Distance rounds a round trip, so that jitter doesn't decide between members.
func Distance(roundTrip time.Duration) time.Duration { return roundTrip.Round(distanceStep) }
