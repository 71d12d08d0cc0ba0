package main

import (
	"slices"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// buildHealthInput builds the input of health.Evaluate from the probe results and the member list.
// It leaves Stats unset.
func buildHealthInput(results []probeResult, members []*metasrvpb.Member) health.Cluster {
	c := health.Cluster{Pods: health.PodsOf(members)}
	leader := leaderOf(results)
	c.ProbeProblems = unreachableProblems(results, leader != nil)
	if leader != nil {
		c.Leader = leader.status
		c.ProbeProblems = append(c.ProbeProblems, isolatedMemberProblems(results, leader)...)
	}
	if claims := claimedByOtherClusterProblems(results); len(claims) > 0 {
		c.ProbeProblems = append(c.ProbeProblems, claims...)
	} else {
		// Skip other-cluster responses that came from a member's advertised address, because
		// wrongAddressProblems already reports them.
		c.ProbeProblems = append(c.ProbeProblems, mixedClusterProblems(slices.DeleteFunc(slices.Clone(results), func(a probeResult) bool {
			return a.otherCluster && len(membersAt(members, a.endpoint)) > 0
		}))...)
	}
	if leader == nil {
		c.ProbeProblems = append(c.ProbeProblems, noLeaderProblem(results))
	}
	voters := map[string]bool{}
	for _, m := range members {
		voters[m.GetId()] = m.GetVoter()
		if slices.ContainsFunc(results, func(a probeResult) bool { return a.err == nil && !a.otherCluster && a.id == m.GetId() }) {
			continue
		}
		c.Members = append(c.Members, health.Member{ID: m.GetId(), Voter: m.GetVoter(), NonVoter: !m.GetVoter()})
		if m.GetGrpcAddr() == "" && !health.HasKnownCause(c.Leader.GetProblems(), m.GetId()) {
			c.ProbeProblems = append(c.ProbeProblems, health.MemberAddressUnknown(m.GetId(), leader != nil))
		}
	}
	for _, a := range results {
		counted := slices.ContainsFunc(c.Members, func(m health.Member) bool { return m.ID == a.id }) // skip duplicate processes
		if a.err == nil && !a.otherCluster && !counted {
			votes, listed := voters[a.id]
			c.Members = append(c.Members, health.Member{ID: a.id, Voter: votes, NonVoter: listed && !votes, Status: a.status})
		}
	}
	return c
}

// leaderOf returns the probe result of the metasrv leader, or nil. If several members claim
// leadership, the highest term wins.
func leaderOf(results []probeResult) *probeResult {
	var leader *probeResult
	for i, a := range results {
		if a.err == nil && !a.otherCluster && a.role() == "leader" && (leader == nil || a.status.Term > leader.status.Term) {
			leader = &results[i]
		}
	}
	return leader
}

// unreachableProblems returns the problems of endpoints and members that don't respond. hasLeader
// is true if there is a metasrv leader.
func unreachableProblems(results []probeResult, hasLeader bool) (faults []health.Problem) {
	var working []string
	for _, a := range results {
		if a.err == nil {
			working = append(working, a.endpoint)
		}
	}
	for _, a := range results {
		if a.err == nil {
			continue
		}
		switch {
		case hasLeader && health.IsAuthMissing(leaderOf(results).status.GetProblems(), a.id): // already reported by the leader
		case a.id == "" && hasLeader:
			faults = append(faults, health.EndpointUnknown(a.endpoint, a.failureMessage(), working))
		case a.failureKind().serverResponded():
			faults = append(faults, health.CallerRefused(a.id, a.endpoint, a.failureMessage(), failureCauseOf(a.err).refusal))
		case a.id == "":
			faults = append(faults, health.EndpointUnreachable(a.endpoint, a.failureMessage()))
		case a.activeInRaft && !a.finishedInTime():
			faults = append(faults, health.ClientPortHangs(a.id, a.failureMessage(), a.id == reportedLeaderID(results)))
		default:
			faults = append(faults, health.MemberUnreachable(a.id, a.failureMessage(), hasLeader))
		}
	}
	return faults
}

// noLeaderProblem diagnoses why results contain no metasrv leader.
func noLeaderProblem(results []probeResult) health.Problem {
	running := slices.DeleteFunc(slices.Clone(results), func(a probeResult) bool { return a.err != nil && !a.failureKind().serverResponded() })
	if reportedLeaderID(results) == "" && 2*len(running) > len(results) && slices.ContainsFunc(results, func(a probeResult) bool { return health.IsBlockedOnlyByTLS(a.status) }) {
		return health.TLSPreventsElection()
	}
	if first := firstIfAllAwaitingJoin(results); first != nil {
		return health.BootstrapPending(first.id, health.JoinWaitOf(first.status))
	}
	if wrong := missingLeaderText(results); wrong != msgNoLeader {
		return health.LeaderUnreachable(wrong)
	}
	return health.NoLeader()
}

// isolatedMemberProblems returns a problem for each reachable member that reports no leader while
// the cluster has one. A likely cause is a wrong raft address for that member.
func isolatedMemberProblems(results []probeResult, leader *probeResult) (faults []health.Problem) {
	cluster := leader.status.GetHeader().GetClusterId()
	for _, a := range results {
		isMember := a.err == nil && a.status.GetWaitsFor() == "" && a.status.GetHeader().GetClusterId() == cluster
		if isMember && a.status.GetLeader().GetId() == "" && !health.HasKnownCause(slices.Concat(a.status.GetProblems(), leader.status.GetProblems()), a.id) {
			m := a.status.GetMember()
			faults = append(faults, health.MemberWithoutLeader(m.GetId(), a.endpoint, m.GetRaftAddr(), leader.status.GetMember().GetId()))
		}
	}
	return faults
}

// claimedByOtherClusterProblems returns a problem for each process that belongs to one cluster, but
// is also listed as a member by another cluster. In that case, mismatched cluster ids don't mean
// that --endpoints is wrong.
func claimedByOtherClusterProblems(results []probeResult) (faults []health.Problem) {
	for _, a := range results {
		if claim := a.status.GetClaimedBy(); claim != "" {
			faults = append(faults, health.ClaimedByOtherCluster(a.id, claim))
		}
	}
	return faults
}

// mixedClusterProblems returns a problem if the responses come from different clusters, or from
// different incarnations of one cluster. A client with such endpoints would read from one cluster
// and write to the other.
func mixedClusterProblems(results []probeResult) []health.Problem {
	var first *probeResult
	for i, a := range results {
		switch h := a.status.GetHeader(); {
		case h.GetClusterId() == 0:
		case first == nil:
			first = &results[i]
		case h.GetClusterId() != first.status.Header.GetClusterId():
			return []health.Problem{health.ClusterIDMismatch(first.endpoint, first.status.Header.GetClusterId(), a.endpoint, h.GetClusterId())}
		case h.GetClusterIncarnation() != first.status.Header.GetClusterIncarnation():
			return []health.Problem{health.ClusterIncarnationMismatch(h.GetClusterId(), first.incarnation(), a.incarnation())}
		}
	}
	return nil
}

// incarnation returns the cluster incarnation in the response header.
func (a probeResult) incarnation() health.EndpointIncarnation {
	h := a.status.GetHeader()
	return health.EndpointIncarnation{Endpoint: a.endpoint, ID: h.GetClusterIncarnation(), Generation: h.GetClusterGeneration()}
}
