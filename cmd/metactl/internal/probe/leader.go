package probe

import (
	"cmp"
	"slices"
	"strings"
)

// MsgNoLeader is the result of MissingLeaderText if the members know no leader.
const MsgNoLeader = "the cluster has no metasrv leader"

// FirstIfAllAwaitingJoin returns the first responding member if every responding member is still
// waiting to bootstrap or join a cluster. Otherwise it returns nil.
func FirstIfAllAwaitingJoin(results []Result) *Result {
	var first *Result
	for i, a := range results {
		switch {
		case a.Err != nil:
		case a.Status.GetWaitsFor() == "":
			return nil
		case first == nil:
			first = &results[i]
		}
	}
	return first
}

// MissingLeaderText explains why results contain no response from a leader. It distinguishes an
// unresponsive leader, probes that timed out, and a cluster without a leader.
func MissingLeaderText(results []Result) string {
	if id := ReportedLeaderID(results); id != "" {
		return "the metasrv leader " + id + " does not respond"
	}
	if slow := slices.DeleteFunc(slices.Clone(results), Result.FinishedInTime); len(slow) > 0 {
		return "no metasrv leader was found; " + joinMemberNames(slow) + " did not respond in time, and may be the leader"
	}
	return MsgNoLeader
}

// ReportedLeaderID returns the leader id reported by the member with the highest term, or "" if
// that member sees no leader.
func ReportedLeaderID(results []Result) string {
	id, term := "", uint64(0)
	for _, a := range results {
		if a.Err == nil && !a.OtherCluster && a.Status.GetTerm() >= term {
			id, term = a.Status.GetLeader().GetId(), a.Status.GetTerm()
		}
	}
	return id
}

func joinMemberNames(results []Result) string {
	var names []string
	for _, a := range results {
		names = append(names, cmp.Or(a.ID, a.Endpoint))
	}
	return strings.Join(names, ", ")
}

// LeaderOf returns the probe result of the metasrv leader, or nil. If several members claim
// leadership, the highest term wins.
func LeaderOf(results []Result) *Result {
	var leader *Result
	for i, a := range results {
		if a.Err == nil && !a.OtherCluster && a.Role() == "leader" && (leader == nil || a.Status.Term > leader.Status.Term) {
			leader = &results[i]
		}
	}
	return leader
}
