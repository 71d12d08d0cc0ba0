package monitor

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// minSilenceBehindBrokenLink is how long the metasrv leader must have missed a member that others
// reach. Before that, the others may not have noticed yet that the member has failed.
const minSilenceBehindBrokenLink = 5 * time.Second

func stallProblems(s *snapshot) []health.Problem {
	if len(s.stalledVoters) == 0 {
		return nil
	}
	return []health.Problem{health.LeaderStalled(s.id, s.stalledVoters)}
}

// linkNotices finds the faulty links between members that run. It names each link once, under the
// member that has most links with that fault.
func linkNotices(s *snapshot) (notices []health.Problem) {
	for _, state := range []peerpb.LinkState{peerpb.LinkState_LINK_STATE_DOWN, peerpb.LinkState_LINK_STATE_STALLED, peerpb.LinkState_LINK_STATE_LOSSY} {
		for left := slices.Clone(s.members); len(left) > 0; {
			worst, others := mostFaultyLinks(s.members, left, state)
			if len(others) == 0 {
				break
			}
			notices = append(notices, health.MemberLinkFaulty(left[worst].Record.GetId(), others, state))
			left = slices.Delete(left, worst, worst+1)
		}
	}
	return notices
}

// mostFaultyLinks returns the index of the member in left that has most links in the given state to
// the others in left, and the ids of those others.
func mostFaultyLinks(all, left []raftfsm.Member, state peerpb.LinkState) (worst int, others []string) {
	for i, m := range left {
		var ends []string
		for _, other := range left {
			if hasFaultyLink(all, m, other, state) || hasFaultyLink(all, other, m, state) {
				ends = append(ends, other.Record.GetId())
			}
		}
		if len(ends) > len(others) {
			worst, others = i, ends
		}
	}
	return worst, others
}

// hasFaultyLink reports whether the link between two members is in the given state. A link to a
// member that has failed, or that refuses the leader's log, is not faulty.
func hasFaultyLink(all []raftfsm.Member, from, to raftfsm.Member, state peerpb.LinkState) bool {
	if linkState(from, to) != state {
		return false
	}
	if state == peerpb.LinkState_LINK_STATE_STALLED {
		return !health.HasLogConflict(to.Report.GetProblems(), to.Record.GetId())
	}
	if state != peerpb.LinkState_LINK_STATE_DOWN || linkState(to, from) == state {
		return true
	}
	isHeard := slices.ContainsFunc(all, func(m raftfsm.Member) bool { return linkState(m, to) == peerpb.LinkState_LINK_STATE_UP })
	return isHeard && to.Silent >= minSilenceBehindBrokenLink
}

func linkState(from, to raftfsm.Member) peerpb.LinkState {
	for _, l := range from.Links {
		if l.GetMemberId() == to.Record.GetId() {
			return l.GetState()
		}
	}
	return peerpb.LinkState_LINK_STATE_UNSPECIFIED
}

// brokenLinks returns the ids of the members behind the links that are down or stalled.
func brokenLinks(links []*peerpb.Link) (ids []string) {
	for _, l := range links {
		if l.GetState() == peerpb.LinkState_LINK_STATE_DOWN || l.GetState() == peerpb.LinkState_LINK_STATE_STALLED {
			ids = append(ids, l.GetMemberId())
		}
	}
	return ids
}
