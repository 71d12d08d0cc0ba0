// Package health evaluates the health of a whole cluster: its members, datanodes and regions. It
// also defines the message and the suggested fix of each problem. Callers supply the input: metactl
// probes all members, and the metasrv leader uses its own state.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv/internal/mention"
	"github.com/metasrv/metasrv/internal/plural"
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
	// DatanodeFailures is how many more datanodes may fail before a region can't be written.
	// It is nil if there are no regions, or if the number is unknown.
	DatanodeFailures *uint32 `json:"datanodeFailures,omitempty"`
	// Problems are messages for operators. Each one names the command or the step that fixes it.
	// A problem that is a part of another one has no message.
	Problems []string `json:"problems"`
	// Notices are warnings that don't affect State.
	Notices []string `json:"notices,omitempty"`
	// Details has the problems and then the notices, for programs.
	Details []Problem `json:"details"`
	// Outage is true if rows of the database can't be written or read because of a problem.
	Outage bool `json:"outage,omitempty"`
	// Causes are the faults behind the problems, such as dead datanodes. They don't affect State.
	Causes []Problem `json:"causes,omitempty"`
}

// Cluster is the input of Evaluate: the observed state of a cluster.
type Cluster struct {
	// Leader is the status of the metasrv leader, or nil if no leader responded.
	Leader *metasrvpb.StatusResponse
	// Members lists all members, including the leader.
	Members []Member
	// Pods says which members run in Kubernetes.
	Pods Pods
	// NodeNames adds the names of nodes to the texts of the Status. It may be nil.
	NodeNames mention.NodeNames
	// ProbeProblems are the problems that the caller detected itself, such as unreachable members.
	ProbeProblems []Problem
	// Causes are the causes that the caller detected itself.
	Causes []Problem
	// Stats holds the cluster-wide node and region counts, or nil if they are unavailable.
	Stats *metasrvpb.StatsResponse
	// Now is the time of the check. It is the start of each problem for which no member has a time.
	Now time.Time
}

// Member is the observed state of one member.
type Member struct {
	ID string
	// Voter and NonVoter give the member's role in the raft configuration. Both are false if the
	// member isn't listed, or the configuration is unknown.
	Voter, NonVoter bool
	// Zone is "" if it is unknown.
	Zone string
	// Status is nil if the member didn't respond. The cause is reported as a separate Problem.
	Status *metasrvpb.StatusResponse
	// Silent is true if the member doesn't respond to the metasrv leader. It may have a Status.
	Silent bool
	// BrokenLinks has the members to which this member reports a link that is down or stalled.
	BrokenLinks []string
}

// Evaluate returns the health status of a cluster.
func Evaluate(c Cluster) Status {
	all := c.Problems()
	if c.Leader == nil && stateOf(all) != Unavailable {
		all = slices.Insert(all, 0, NoLeader())
	}
	all = c.Pods.Adapt(all)
	c.fillStartTimes(all)
	all, causes := c.foldSilentZones(all, slices.Concat(c.Pods.Adapt(c.Causes), FromProtos(c.Stats.GetCauses())))
	all = withNodeNames(all, c.NodeNames)
	causes = withNodeNames(causes, c.NodeNames)
	problems, notices := SplitNotices(WithoutParts(all))
	v := Status{
		State:          stateOf(all),
		MemberFailures: c.toleratedMemberFailures(),
		Problems:       append([]string{}, Texts(problems)...), // never null in JSON
		Notices:        Texts(notices),
		Details:        append([]Problem{}, all...),
		Outage:         slices.ContainsFunc(problems, Problem.IsOutage),
		Causes:         causes,
	}
	if c.Stats != nil {
		v.DatanodeFailures = c.Stats.DatanodeFailures
	}
	return v
}

// Problems returns the problems and then the notices of the cluster. Some lack a start time.
func (c *Cluster) Problems() []Problem {
	return slices.Concat(FromProtos(c.ReportedProblems()), c.ProbeProblems, c.notReadyMemberProblems(), c.writeBlockingProblems(),
		leaderProblems(c.Leader), regionProblems(c.Stats, c.Leader.GetQuarantined()), c.notices())
}

// stateOf returns the State for the highest severity. An unknown severity counts as degraded.
func stateOf(problems []Problem) State {
	state := Healthy
	for _, p := range problems {
		if p.severity == severityUnavailable {
			return Unavailable
		}
		if p.severity != severityNotice {
			state = Degraded
		}
	}
	return state
}

// notReadyMemberProblems returns a problem for each member, voter or not, that is reachable but not
// ready to serve.
func (c *Cluster) notReadyMemberProblems() (problems []Problem) {
	if c.Leader == nil {
		return nil // the missing leader is reported separately
	}
	for _, m := range c.Members {
		switch s := m.Status; {
		case s.GetWaitsFor() != "" && hasTLSProblem(s.GetProblems()), hasProblem(c.Leader.GetProblems(), KindPeerTLS, m.ID),
			IsAuthMissing(c.Leader.GetProblems(), m.ID): // already reported as a TLS or auth problem
		case hasProblem(c.Leader.GetProblems(), kindStalledLeader, m.ID): // already reported as a stall
		case hasProblem(c.ReportedProblems(), kindNotJoined, m.ID): // already reported by its peers
		case s.GetWaitsFor() != "":
			problems = append(problems, MemberNotJoined(m.ID, JoinWaitOf(s)))
		case s.GetLeader() == nil || s.GetDiskFull() != "" || HasLogConflict(s.GetProblems(), m.ID): // already reported as another problem
		case s.GetNotReady() != "":
			problems = append(problems, MemberNotReady(m.ID, s.GetNotReady(), m.Voter))
		}
	}
	return problems
}

// notices returns the leader's notices, plus a reminder for each non-voter that is ready for
// promotion.
func (c *Cluster) notices() []Problem {
	_, notices := SplitNotices(detailsOf(c.Leader))
	if !c.Leader.GetLeaderReady() {
		return notices
	}
	notices = slices.DeleteFunc(notices, func(p Problem) bool { return p.kind == KindNonVoter }) // c.Members decides
	for _, m := range c.Members {
		s := m.Status
		if m.NonVoter && s.GetLeader() != nil && s.GetNotReady() == "" && s.GetDiskFull() == "" && !hasProblem(c.Leader.GetProblems(), KindPromotionPending, m.ID) {
			notices = append(notices, NonVoterNotPromoted(m.ID))
		}
	}
	return notices
}

// writeBlockingProblems returns the problems that block writes: diverged states and full disks. A
// full disk is listed once, even if several members report it. While there is a leader, only its
// status makes the cluster unavailable.
func (c *Cluster) writeBlockingProblems() (problems []Problem) {
	members := slices.Clone(c.Members)
	if !slices.ContainsFunc(members, func(m Member) bool { return m.Status == c.Leader }) {
		members = append(members, Member{ID: c.Leader.GetMember().GetId(), Status: c.Leader})
	}
	var split string
	var shortage *metasrvpb.StatusResponse // reports the full disks of other members
	for _, m := range members {
		split = cmp.Or(split, m.Status.GetSplit())
		if m.Status.GetDiskFull() != "" && !slices.Contains(fullDisksOf(m.Status, members), m.ID) {
			shortage = cmp.Or(shortage, m.Status)
		}
	}
	if split != "" {
		problems = append(problems, StatesDiverged(split).severityIf(c.Leader.GetSplit() != "", severityUnavailable))
	}
	listed := fullDisksOf(shortage, members)
	if shortage != nil {
		problems = append(problems, DiskFull(shortage.GetDiskFull(), listed).severityIf(c.Leader == nil || c.Leader.GetDiskFull() != "", severityUnavailable))
	}
	for _, m := range members {
		if ids := fullDisksOf(m.Status, members); slices.Contains(ids, m.ID) && !slices.Contains(listed, m.ID) {
			problems = append(problems, DiskFull(m.Status.GetDiskFull(), ids).severityIf(m.Status == c.Leader, severityUnavailable))
		}
	}
	return problems
}

// leaderProblems returns the problems in the leader's status s, such as quarantine or paused
// failover.
func leaderProblems(s *metasrvpb.StatusResponse) (problems []Problem) {
	if s.GetQuarantined() {
		problems = append(problems, Quarantined(s.GetHeader().GetClusterId()))
	}
	if s != nil && !s.GetLeaderReady() {
		problems = append(problems, LeaderNotReady(s.GetMember().GetId()))
	}
	pauseExplained := len(problems) > 0
	for _, p := range detailsOf(s) {
		if p.kind == KindLeaseWait || p.kind == KindGroupUnhealthy || p.kind == KindFailoverPaused && !pauseExplained {
			problems = append(problems, p)
		}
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
	return fmt.Sprintf("%s; %s", v.State, v.tolerance())
}

// tolerance says how many more members and datanodes may fail.
func (v Status) tolerance() string {
	text := failureToleranceText(uint64(v.MemberFailures), "more member")
	if v.DatanodeFailures != nil {
		text += ", and " + failureToleranceText(uint64(*v.DatanodeFailures), "more datanode")
	}
	return text
}

func failureToleranceText(n uint64, what string) string {
	if n == 0 {
		return "no " + what + " may fail"
	}
	return plural.Count(n, what) + " may fail"
}

func isOrAre(n uint64) string {
	if n == 1 {
		return "is"
	}
	return "are"
}
