// Package health evaluates the health of a whole cluster: its members, its datanodes and its
// regions. It also has the text of each problem, with its fix. The callers collect what they know:
// metactl from all members, and the metasrv leader from its own state.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// State is the state of a cluster in one word.
type State string

const (
	// Healthy means that there is nothing to do.
	Healthy State = "healthy"
	// Degraded means that the cluster takes writes, but something is broken or short of replicas.
	Degraded State = "degraded"
	// Unavailable means that no metasrv leader takes writes.
	Unavailable State = "unavailable"
)

// Status is the health status of a cluster. Its JSON form is part of the API.
type Status struct {
	State State `json:"state"`
	// MemberFailures is how many more voters may fail before there is no majority.
	MemberFailures int `json:"memberFailures"`
	// DatanodeFailures is how many more datanodes may fail before a region has no complete replica.
	// It is nil if there are no regions, or if the number is unknown.
	DatanodeFailures *uint32 `json:"datanodeFailures,omitempty"`
	// Problems are messages for operators. Each one names the command or the step that fixes it.
	Problems []string `json:"problems"`
	// Notices are warnings that don't affect State.
	Notices []string `json:"notices,omitempty"`
}

// Cluster is what the caller knows about a cluster.
type Cluster struct {
	// Leader is the status of the metasrv leader. It is nil if the caller doesn't have it.
	Leader *metasrvpb.StatusResponse
	// Members are all members, with the metasrv leader.
	Members []Member
	// Faults are the problems that only the caller can know, such as members that don't respond to
	// it.
	Faults []Problem
	// Stats has the totals of the cluster. It is nil if they are unknown.
	Stats *metasrvpb.StatsResponse
}

// Member is what the caller knows about a member.
type Member struct {
	ID string
	// Voter and NonVoter say how the cluster lists the member. Both are false if it doesn't, or if
	// the list is unknown.
	Voter, NonVoter bool
	// Status is nil if the member has not responded. Cluster.Faults then says why.
	Status *metasrvpb.StatusResponse
}

// Evaluate returns the health status of a cluster.
func Evaluate(c Cluster) Status {
	v := Status{State: Healthy, MemberFailures: c.memberFailures(), Problems: []string{}, Notices: c.notices()}
	for _, p := range c.Reported() {
		v.Problems = append(v.Problems, p.GetText())
	}
	for _, p := range slices.Concat(c.Faults, c.unreadyProblems(), c.writeRefusals(), leaderProblems(c.Leader), regionProblems(c.Stats)) {
		v.Problems = append(v.Problems, p.String())
	}
	if c.Stats != nil {
		v.DatanodeFailures = c.Stats.DatanodeFailures
	}
	switch {
	case !c.Leader.GetLeaderReady() || c.Leader.GetDiskFull() != "" || c.Leader.GetSplit() != "":
		v.State = Unavailable
	case len(v.Problems) > 0:
		v.State = Degraded
	}
	return v
}

// memberFailures returns how many more voters may fail before there is no majority.
func (c *Cluster) memberFailures() int {
	voters, ready := 0, 0
	for _, m := range c.Members {
		if !m.Voter {
			continue
		}
		voters++
		if m.Status != nil && m.Status.GetNotReady() == "" { // also if the member is of an earlier release
			ready++
		}
	}
	return max(0, ready-(voters/2+1))
}

// unreadyProblems returns the problems of members that respond, but that clients should not use.
// Non-voters count too, because operators rely on them.
func (c *Cluster) unreadyProblems() (problems []Problem) {
	if c.Leader == nil {
		return nil // no member is ready, and Faults says why
	}
	for _, m := range c.Members {
		switch s := m.Status; {
		case s.GetWaitsFor() != "" && hasTLSProblem(s.GetProblems()), hasProblem(c.Leader.GetProblems(), KindPeerTLS, m.ID), IsAuthMissing(c.Leader.GetProblems(), m.ID): // already reported as a TLS or auth problem
		case s.GetWaitsFor() != "":
			problems = append(problems, MemberWaits(m.ID, s.GetWaitsFor()))
		case s.GetLeader() == nil || s.GetDiskFull() != "" || KeepsEntries(s.GetProblems(), m.ID): // already reported as another problem
		case s.GetNotReady() != "":
			problems = append(problems, MemberNotReady(m.ID, s.GetNotReady(), m.Voter))
		}
	}
	return problems
}

// notices returns the notices of the metasrv leader, and one for each non-voter that is ready to
// vote.
func (c *Cluster) notices() []string {
	if !c.Leader.GetLeaderReady() {
		return c.Leader.GetNotices()
	}
	notices := slices.Clone(c.Leader.GetNotices())
	for _, m := range c.Members {
		s := m.Status
		if m.NonVoter && s.GetLeader() != nil && s.GetNotReady() == "" && s.GetDiskFull() == "" && !hasProblem(c.Leader.GetProblems(), KindPromotion, m.ID) {
			notices = append(notices, NotPromoted(m.ID).String())
		}
	}
	return notices
}

// writeRefusals returns why members refuse writes: they have different states, or full disks.
// Several members may report the same full disk, but it is listed only once.
func (c *Cluster) writeRefusals() (problems []Problem) {
	split, shortage := "", ""
	for _, m := range c.Members {
		split = cmp.Or(split, m.Status.GetSplit())
		if full := m.Status.GetDiskFull(); !namesDisk(full, m.ID) {
			shortage = cmp.Or(shortage, full)
		}
	}
	if split != "" {
		problems = append(problems, StatesDiffer(split))
	}
	if shortage != "" {
		problems = append(problems, DiskFull(shortage))
	}
	for _, m := range c.Members {
		if full := m.Status.GetDiskFull(); namesDisk(full, m.ID) && !namesDisk(shortage, m.ID) {
			problems = append(problems, DiskFull(full))
		}
	}
	return problems
}

// namesDisk reports whether a message mentions the full disk of a member.
func namesDisk(full, member string) bool {
	return strings.Contains(full, "the disk of member "+member+" is full")
}

// leaderProblems returns the problems that only the metasrv leader knows.
func leaderProblems(s *metasrvpb.StatusResponse) (problems []Problem) {
	switch {
	case s == nil:
		return nil
	case s.GetQuarantined():
		problems = append(problems, Quarantined(s.GetHeader().GetClusterId()))
	case !s.GetLeaderReady():
		problems = append(problems, TakingOver(s.GetMember().GetId()))
	case s.GetFailoverPaused() != "":
		problems = append(problems, FailoverPaused(s.GetFailoverPaused()))
	}
	for _, wait := range s.GetLeaseWaits() {
		problems = append(problems, LeaseWait(wait))
	}
	for _, group := range s.GetGroupProblems() {
		problems = append(problems, GroupUnhealthy(group))
	}
	if n := s.GetOrphanedTables(); n > 0 {
		problems = append(problems, TablesOrphaned(s.GetHeader().GetClusterId(), n))
	}
	return problems
}

// String returns the health status as one line of text.
func (v Status) String() string {
	if v.State == Unavailable {
		return string(v.State)
	}
	text := fmt.Sprintf("%s; %s", v.State, toleranceText(uint64(v.MemberFailures), "more member"))
	if v.DatanodeFailures != nil {
		text += ", and " + toleranceText(uint64(*v.DatanodeFailures), "more datanode")
	}
	return text
}

func toleranceText(n uint64, what string) string {
	if n == 0 {
		return "no " + what + " may fail"
	}
	return plural(n, what) + " may fail"
}

func isOrAre(n uint64) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

func plural(n uint64, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}
