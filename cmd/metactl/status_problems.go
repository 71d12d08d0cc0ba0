package main

import (
	"slices"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// clusterOf returns what the answers say about the cluster, without the totals. members are the
// known members.
func clusterOf(answers []answer, members []*metasrvpb.Member) health.Cluster {
	var c health.Cluster
	leader := leaderOf(answers)
	c.Faults = unanswered(answers, leader != nil)
	if leader != nil {
		c.Leader = leader.status
		c.Faults = append(c.Faults, unled(answers, leader)...)
	}
	if claims := claimed(answers); len(claims) > 0 {
		c.Faults = append(c.Faults, claims...)
	} else {
		// The address of a member is the right endpoint, whoever answers there: see misplaced.
		c.Faults = append(c.Faults, mixed(slices.DeleteFunc(slices.Clone(answers), func(a answer) bool {
			return a.foreign && len(owners(members, a.endpoint)) > 0
		}))...)
	}
	if leader == nil {
		c.Faults = append(c.Faults, leaderless(answers))
	}
	voters := map[string]bool{}
	for _, m := range members {
		voters[m.GetId()] = m.GetVoter()
		if slices.ContainsFunc(answers, func(a answer) bool { return a.err == nil && !a.foreign && a.id == m.GetId() }) {
			continue
		}
		c.Members = append(c.Members, health.Member{ID: m.GetId(), Voter: m.GetVoter(), NonVoter: !m.GetVoter()})
		if m.GetGrpcAddr() == "" && !health.Explains(c.Leader.GetProblems(), m.GetId()) { // so metactl could not ask it
			c.Faults = append(c.Faults, health.MemberUnknown(m.GetId()))
		}
	}
	for _, a := range answers {
		counted := slices.ContainsFunc(c.Members, func(m health.Member) bool { return m.ID == a.id }) // a copy has no second vote
		if a.err == nil && !a.foreign && !counted {
			votes, listed := voters[a.id]
			c.Members = append(c.Members, health.Member{ID: a.id, Voter: votes, NonVoter: listed && !votes, Status: a.status})
		}
	}
	return c
}

// leaderOf returns the answer of the metasrv leader. If an old leader has not noticed its
// replacement yet, the highest term counts.
func leaderOf(answers []answer) *answer {
	var leader *answer
	for i, a := range answers {
		if a.err == nil && !a.foreign && a.role() == "leader" && (leader == nil || a.status.Term > leader.status.Term) {
			leader = &answers[i]
		}
	}
	return leader
}

// unanswered returns the problems of endpoints and members that don't answer. led says that there
// is a metasrv leader.
func unanswered(answers []answer, led bool) (faults []health.Problem) {
	var working []string
	for _, a := range answers {
		if a.err == nil {
			working = append(working, a.endpoint)
		}
	}
	for _, a := range answers {
		if a.err == nil {
			continue
		}
		switch {
		case led && health.IsAuthMissing(leaderOf(answers).status.GetProblems(), a.id): // the leader names it
		case a.id == "" && led:
			faults = append(faults, health.EndpointUnknown(a.failure(), working))
		case a.contact().speaks():
			faults = append(faults, health.CallerRefused(a.id, a.failure(), causeOf(a.err).refusal))
		case a.id == "":
			faults = append(faults, health.EndpointSilent(a.failure()))
		case a.heard && !a.inTime():
			faults = append(faults, health.ClientPortHangs(a.id, a.failure(), a.id == namedLeader(answers)))
		default:
			faults = append(faults, health.MemberUnreached(a.id, a.failure(), led))
		}
	}
	return faults
}

// leaderless says why no metasrv leader has answered.
func leaderless(answers []answer) health.Problem {
	running := slices.DeleteFunc(slices.Clone(answers), func(a answer) bool { return a.err != nil && !a.contact().speaks() })
	if namedLeader(answers) == "" && 2*len(running) > len(answers) && slices.ContainsFunc(answers, func(a answer) bool { return health.OnlyTLSFails(a.status) }) {
		return health.TLSPreventsElection()
	}
	if first := waitingMember(answers); first != nil {
		return health.Waiting(first.id, first.status.WaitsFor)
	}
	if wrong := withoutLeader(answers); wrong != noLeader {
		return health.LeaderUnreached(wrong)
	}
	return health.NoLeader()
}

// unled names the members that answer, but know no metasrv leader although there is one. The leader
// may dial them at a wrong address.
func unled(answers []answer, leader *answer) (faults []health.Problem) {
	cluster := leader.status.GetHeader().GetClusterId()
	for _, a := range answers {
		isMember := a.err == nil && a.status.GetWaitsFor() == "" && a.status.GetHeader().GetClusterId() == cluster
		if isMember && a.status.GetLeader().GetId() == "" && !health.Explains(slices.Concat(a.status.GetProblems(), leader.status.GetProblems()), a.id) {
			m := a.status.GetMember()
			faults = append(faults, health.MemberDeaf(m.GetId(), a.endpoint, m.GetRaftAddr(), leader.status.GetMember().GetId()))
		}
	}
	return faults
}

// claimed returns the reports of members that another cluster dials as its own. Their answers are
// from another cluster than the rest, although the endpoints are correct.
func claimed(answers []answer) (faults []health.Problem) {
	for _, a := range answers {
		if claim := a.status.GetClaimedBy(); claim != "" {
			faults = append(faults, health.MemberClaimed(claim))
		}
	}
	return faults
}

// mixed says which answer is from another cluster, or from another incarnation of the cluster, than
// the first one. A client with such endpoints would read from one cluster and write to the other.
func mixed(answers []answer) []health.Problem {
	var first *answer
	for i, a := range answers {
		switch h := a.status.GetHeader(); {
		case h.GetClusterId() == 0:
		case first == nil:
			first = &answers[i]
		case h.GetClusterId() != first.status.Header.GetClusterId():
			return []health.Problem{health.ClustersMixed(first.endpoint, first.status.Header.GetClusterId(), a.endpoint, h.GetClusterId())}
		case h.GetClusterIncarnation() != first.status.Header.GetClusterIncarnation():
			return []health.Problem{health.IncarnationsMixed(h.GetClusterId(), first.incarnation(), a.incarnation())}
		}
	}
	return nil
}

// incarnation returns the incarnation of the cluster that has given the answer.
func (a answer) incarnation() health.Incarnation {
	h := a.status.GetHeader()
	return health.Incarnation{Endpoint: a.endpoint, ID: h.GetClusterIncarnation(), Generation: h.GetClusterGeneration()}
}
