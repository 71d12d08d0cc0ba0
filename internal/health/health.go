// Package health evaluates the health of a whole cluster: its members, datanodes and regions. It
// also defines the message and the suggested fix of each problem. Callers supply the input: metactl
// probes all members, and the metasrv leader uses its own state.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// State is the overall health of a cluster: healthy, degraded or unavailable.
type State string

const (
	// Healthy means that no problem was found.
	Healthy State = "healthy"
	// Degraded means that the cluster accepts writes, but has a problem such as a failed member or
	// missing replicas.
	Degraded State = "degraded"
	// Unavailable means that the cluster can't accept writes.
	Unavailable State = "unavailable"
)

// Status is the health status of a cluster. Its JSON form is part of the API.
type Status struct {
	State State `json:"state"`
	// MemberFailures is the number of further voter failures that the cluster tolerates without
	// losing quorum.
	MemberFailures int `json:"memberFailures"`
	// DatanodeFailures is how many more datanodes may fail before a region has no complete replica.
	// It is nil if there are no regions, or if the number is unknown.
	DatanodeFailures *uint32 `json:"datanodeFailures,omitempty"`
	// Problems are messages for operators. Each one names the command or the step that fixes it.
	Problems []string `json:"problems"`
	// Notices are warnings that don't affect State.
	Notices []string `json:"notices,omitempty"`
}

// Cluster is the input of Evaluate: the observed state of a cluster.
type Cluster struct {
	// Leader is the status of the metasrv leader, or nil if no leader responded.
	Leader *metasrvpb.StatusResponse
	// Members lists all members, including the leader.
	Members []Member
	// ProbeProblems are the problems that the caller detected itself, such as unreachable members.
	ProbeProblems []Problem
	// Stats holds the cluster-wide node and region counts, or nil if they are unavailable.
	Stats *metasrvpb.StatsResponse
}

// Member is the observed state of one member.
type Member struct {
	ID string
	// Voter and NonVoter give the member's role in the raft configuration. Both are false if the
	// member isn't listed, or the configuration is unknown.
	Voter, NonVoter bool
	// Status is nil if the member didn't respond. The cause is reported as a separate Problem.
	Status *metasrvpb.StatusResponse
}

// Evaluate returns the health status of a cluster.
func Evaluate(c Cluster) Status {
	v := Status{State: Healthy, MemberFailures: c.toleratedMemberFailures(), Problems: []string{}, Notices: c.notices()}
	for _, p := range c.ReportedProblems() {
		v.Problems = append(v.Problems, p.GetText())
	}
	for _, p := range slices.Concat(c.ProbeProblems, c.notReadyMemberProblems(), c.writeBlockingProblems(), leaderProblems(c.Leader), regionProblems(c.Stats)) {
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

// toleratedMemberFailures returns the number of further voter failures that the cluster tolerates
// without losing quorum.
func (c *Cluster) toleratedMemberFailures() int {
	voters, ready := 0, 0
	for _, m := range c.Members {
		if !m.Voter {
			continue
		}
		voters++
		if m.Status != nil && m.Status.GetNotReady() == "" { // earlier releases never set NotReady
			ready++
		}
	}
	return max(0, ready-(voters/2+1))
}

// notReadyMemberProblems returns a problem for each member, voter or not, that is reachable but not
// ready to serve.
func (c *Cluster) notReadyMemberProblems() (problems []Problem) {
	if c.Leader == nil {
		return nil // the missing leader is reported separately
	}
	for _, m := range c.Members {
		switch s := m.Status; {
		case s.GetWaitsFor() != "" && hasTLSProblem(s.GetProblems()), hasProblem(c.Leader.GetProblems(), KindPeerTLS, m.ID), IsAuthMissing(c.Leader.GetProblems(), m.ID): // already reported as a TLS or auth problem
		case s.GetWaitsFor() != "":
			problems = append(problems, MemberNotJoined(m.ID, s.GetWaitsFor()))
		case s.GetLeader() == nil || s.GetDiskFull() != "" || HasLogConflict(s.GetProblems(), m.ID): // already reported as another problem
		case s.GetNotReady() != "":
			problems = append(problems, MemberNotReady(m.ID, s.GetNotReady(), m.Voter))
		}
	}
	return problems
}

// notices returns the leader's notices, plus a reminder for each non-voter that is ready for
// promotion.
func (c *Cluster) notices() []string {
	if !c.Leader.GetLeaderReady() {
		return c.Leader.GetNotices()
	}
	notices := slices.Clone(c.Leader.GetNotices())
	for _, m := range c.Members {
		s := m.Status
		if m.NonVoter && s.GetLeader() != nil && s.GetNotReady() == "" && s.GetDiskFull() == "" && !hasProblem(c.Leader.GetProblems(), KindPromotionPending, m.ID) {
			notices = append(notices, NonVoterNotPromoted(m.ID).String())
		}
	}
	return notices
}

// writeBlockingProblems returns the problems that block writes: diverged states and full disks. A
// full disk is listed once, even if several members report it.
func (c *Cluster) writeBlockingProblems() (problems []Problem) {
	split, shortage := "", ""
	for _, m := range c.Members {
		split = cmp.Or(split, m.Status.GetSplit())
		if full := m.Status.GetDiskFull(); !mentionsFullDiskOf(full, m.ID) {
			shortage = cmp.Or(shortage, full)
		}
	}
	if split != "" {
		problems = append(problems, StatesDiverged(split))
	}
	if shortage != "" {
		problems = append(problems, DiskFull(shortage))
	}
	for _, m := range c.Members {
		if full := m.Status.GetDiskFull(); mentionsFullDiskOf(full, m.ID) && !mentionsFullDiskOf(shortage, m.ID) {
			problems = append(problems, DiskFull(full))
		}
	}
	return problems
}

// mentionsFullDiskOf reports whether a disk-full message refers to the given member.
func mentionsFullDiskOf(full, member string) bool {
	return strings.Contains(full, "the disk of member "+member+" is full")
}

// leaderProblems returns the problems in the leader's status s, such as quarantine or paused
// failover.
func leaderProblems(s *metasrvpb.StatusResponse) (problems []Problem) {
	switch {
	case s == nil:
		return nil
	case s.GetQuarantined():
		problems = append(problems, Quarantined(s.GetHeader().GetClusterId()))
	case !s.GetLeaderReady():
		problems = append(problems, LeaderNotReady(s.GetMember().GetId()))
	case s.GetFailoverPaused() != "":
		problems = append(problems, FailoverPaused(s.GetFailoverPaused()))
	}
	for _, wait := range s.GetLeaseWaits() {
		problems = append(problems, FailoverAwaitsLeaseExpiry(wait))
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
	text := fmt.Sprintf("%s; %s", v.State, failureToleranceText(uint64(v.MemberFailures), "more member"))
	if v.DatanodeFailures != nil {
		text += ", and " + failureToleranceText(uint64(*v.DatanodeFailures), "more datanode")
	}
	return text
}

func failureToleranceText(n uint64, what string) string {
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
