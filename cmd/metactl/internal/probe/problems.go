package probe

import (
	"slices"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// HealthInput builds the input of health.Evaluate from the probe results and the member list.
// It leaves Stats unset.
func HealthInput(results []Result, members []*metasrvpb.Member) health.Cluster {
	c := health.Cluster{Pods: health.PodsOf(members)}
	leader := LeaderOf(results)
	c.ProbeProblems = unreachableProblems(results, leader != nil)
	if leader != nil {
		c.Leader = leader.Status
		c.ProbeProblems = append(c.ProbeProblems, isolatedMemberProblems(results, leader)...)
	}
	if claims := claimedByOtherClusterProblems(results); len(claims) > 0 {
		c.ProbeProblems = append(c.ProbeProblems, claims...)
	} else {
		// Skip other-cluster responses that came from a member's advertised address, because
		// wrongAddressProblems already reports them.
		c.ProbeProblems = append(c.ProbeProblems, mixedClusterProblems(slices.DeleteFunc(slices.Clone(results), func(a Result) bool {
			return a.OtherCluster && len(membersAt(members, a.Endpoint)) > 0
		}))...)
	}
	if leader == nil {
		c.ProbeProblems = append(c.ProbeProblems, noLeaderProblem(results, members))
	}
	byID := map[string]*metasrvpb.Member{}
	for _, m := range members {
		byID[m.GetId()] = m
		if slices.ContainsFunc(results, func(a Result) bool { return a.Err == nil && !a.OtherCluster && a.ID == m.GetId() }) {
			continue
		}
		c.Members = append(c.Members, health.Member{ID: m.GetId(), Voter: m.GetVoter(), NonVoter: !m.GetVoter(), Zone: m.GetZone()})
		if m.GetGrpcAddr() == "" && !health.HasKnownCause(c.Leader.GetProblems(), m.GetId()) {
			c.ProbeProblems = append(c.ProbeProblems, health.MemberAddressUnknown(m.GetId(), leader != nil))
		}
	}
	for _, a := range results {
		counted := slices.ContainsFunc(c.Members, func(m health.Member) bool { return m.ID == a.ID }) // skip duplicate processes
		if a.Err == nil && !a.OtherCluster && !counted {
			m, listed := byID[a.ID]
			c.Members = append(c.Members, health.Member{
				ID: a.ID, Voter: m.GetVoter(), NonVoter: listed && !m.GetVoter(), Zone: a.Status.GetMember().GetZone(), Status: a.Status,
				Silent: m.GetSilentMs() > 0, BrokenLinks: brokenLinks(m),
			})
		}
	}
	return c
}

// brokenLinks returns the ids of the members to which m has a link that is down or stalled.
func brokenLinks(m *metasrvpb.Member) (ids []string) {
	for _, l := range m.GetLinks() {
		if l.GetState() == metasrvpb.MemberLink_STATE_DOWN || l.GetState() == metasrvpb.MemberLink_STATE_STALLED {
			ids = append(ids, l.GetMemberId())
		}
	}
	return ids
}

// unreachableProblems returns the problems of endpoints and members that don't respond. hasLeader
// is true if there is a metasrv leader.
func unreachableProblems(results []Result, hasLeader bool) (faults []health.Problem) {
	var working []string
	for _, a := range results {
		if a.Err == nil {
			working = append(working, a.Endpoint)
		}
	}
	for _, a := range results {
		if a.Err == nil {
			continue
		}
		switch {
		case hasLeader && health.IsAuthMissing(LeaderOf(results).Status.GetProblems(), a.ID): // already reported by the leader
		case a.ID == "" && hasLeader:
			faults = append(faults, health.EndpointUnknown(a.Endpoint, a.FailureMessage(), working))
		case a.FailureKind().serverResponded():
			faults = append(faults, health.CallerRefused(a.ID, a.Endpoint, a.FailureMessage(), FailureCauseOf(a.Err).Refusal))
		case a.ID == "":
			faults = append(faults, health.EndpointUnreachable(a.Endpoint, a.FailureMessage()))
		case a.activeInRaft && !a.FinishedInTime():
			faults = append(faults, health.ClientPortHangs(a.ID, a.FailureMessage(), a.ID == ReportedLeaderID(results)))
		default:
			faults = append(faults, health.MemberUnreachable(a.ID, a.FailureMessage(), hasLeader))
		}
	}
	return faults
}

// noLeaderProblem diagnoses why results contain no metasrv leader.
func noLeaderProblem(results []Result, members []*metasrvpb.Member) health.Problem {
	running := slices.DeleteFunc(slices.Clone(results), func(a Result) bool { return a.Err != nil && !a.FailureKind().serverResponded() })
	if ReportedLeaderID(results) == "" && 2*len(running) > len(results) &&
		slices.ContainsFunc(results, func(a Result) bool { return health.IsBlockedOnlyByTLS(a.Status) }) {
		return health.TLSPreventsElection()
	}
	if first := FirstIfAllAwaitingJoin(results); first != nil {
		return health.BootstrapPending(first.ID, health.JoinWaitOf(first.Status))
	}
	if wrong := MissingLeaderText(results); wrong != MsgNoLeader {
		return health.LeaderUnreachable(wrong)
	}
	if majorityResponds(results, members) {
		return health.ElectionPending()
	}
	return health.NoLeader()
}

// majorityResponds reports whether most voters respond, and still have their state.
func majorityResponds(results []Result, members []*metasrvpb.Member) bool {
	voters, responding := 0, 0
	for _, m := range members {
		if !m.GetVoter() {
			continue
		}
		voters++
		if slices.ContainsFunc(results, func(a Result) bool {
			return a.ID == m.GetId() && a.Err == nil && !a.OtherCluster && a.Status.GetWaitsFor() == ""
		}) {
			responding++
		}
	}
	return 2*responding > voters
}

// isolatedMemberProblems returns a problem for each reachable member that reports no leader while
// the cluster has one. A likely cause is a wrong raft address for that member.
func isolatedMemberProblems(results []Result, leader *Result) (faults []health.Problem) {
	cluster := leader.Status.GetHeader().GetClusterId()
	for _, a := range results {
		isMember := a.Err == nil && a.Status.GetWaitsFor() == "" && a.Status.GetHeader().GetClusterId() == cluster
		if isMember && a.Status.GetLeader().GetId() == "" && !health.HasKnownCause(slices.Concat(a.Status.GetProblems(), leader.Status.GetProblems()), a.ID) {
			m := a.Status.GetMember()
			faults = append(faults, health.MemberWithoutLeader(m.GetId(), a.Endpoint, m.GetRaftAddr(), leader.Status.GetMember().GetId()))
		}
	}
	return faults
}

// claimedByOtherClusterProblems returns a problem for each process that belongs to one cluster, but
// is also listed as a member by another cluster. In that case, mismatched cluster ids don't mean
// that --endpoints is wrong.
func claimedByOtherClusterProblems(results []Result) (faults []health.Problem) {
	for _, a := range results {
		if claim := a.Status.GetClaimedBy(); claim != "" {
			faults = append(faults, health.ClaimedByOtherCluster(a.ID, claim))
		}
	}
	return faults
}

// mixedClusterProblems returns a problem if the responses come from different clusters, or from
// different incarnations of one cluster. A client with such endpoints would read from one cluster
// and write to the other.
func mixedClusterProblems(results []Result) []health.Problem {
	var first *Result
	for i, a := range results {
		switch h := a.Status.GetHeader(); {
		case h.GetClusterId() == 0:
		case first == nil:
			first = &results[i]
		case h.GetClusterId() != first.Status.Header.GetClusterId():
			return []health.Problem{health.ClusterIDMismatch(first.Endpoint, first.Status.Header.GetClusterId(), a.Endpoint, h.GetClusterId())}
		case h.GetClusterIncarnation() != first.Status.Header.GetClusterIncarnation():
			return []health.Problem{health.ClusterIncarnationMismatch(h.GetClusterId(), first.incarnation(), a.incarnation())}
		}
	}
	return nil
}

// incarnation returns the cluster incarnation in the response header.
func (a Result) incarnation() health.EndpointIncarnation {
	h := a.Status.GetHeader()
	return health.EndpointIncarnation{Endpoint: a.Endpoint, ID: h.GetClusterIncarnation(), Generation: h.GetClusterGeneration()}
}
