package monitor

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/hostport"
	"github.com/metasrv/metasrv/server/internal/reach"
)

// FillReport fills r, this member's report to the metasrv leader, with local problems,
// settings and reachability data.
func (m *Monitor) FillReport(r *peerpb.MemberReport) {
	if !m.serving.Load() {
		return
	}
	s := m.readMember(time.Now())
	problems, notices := m.ownProblems(s)
	r.Problems, r.Notices = health.ToProtos(problems), health.ToProtos(notices)
	r.ProcessId = s.status.Process
	r.SharedFlags = m.SharedFlags
	r.ForeignNodes = m.foreign.recent(s.now)
	r.Unreachable = len(s.cutOffNodes) > 0
	r.Security, r.Expiries = m.Settings(), access.ExpiringSoon(m.Authorizer.CallerCredentials(s.now), s.now)
	if store := m.Certificates["client"]; store != nil {
		r.Certificate = store.Certificate().Raw
	}
	if _, leads := m.member.Leadership(); !leads {
		r.SearchingNodeIds = m.member.Reachability().NodesSeekingLeader(s.now)
	}
}

// ownProblems returns the local problems and notices, with their start times.
func (m *Monitor) ownProblems(s *snapshot) (problems, notices []health.Problem) {
	return health.SplitNotices(m.starts.own.Update(detect(s, memberDetectors), s.now))
}

// identityProblems finds conflicting logs, and unexpected processes in the place of a member.
func identityProblems(s *snapshot) (problems []health.Problem) {
	if s.status.Conflict != nil {
		problems = append(problems, health.LeaderLacksCommittedEntries(s.id, s.status.Conflict))
	}
	if s.status.Twin != "" {
		problems = append(problems, health.DuplicateMember(s.id, "a second time, with the raft address "+s.status.Twin))
	}
	for _, other := range s.peers.Strangers {
		if other.WaitsFor != "" {
			problems = append(problems, health.MemberNotJoined(other.ID, health.JoinWait{Reason: other.WaitsFor, Command: other.Command}))
			continue
		}
		problems = append(problems, health.WrongMemberAtAddress(other.At.ID, other.At.RaftAddr, other.ID, other.Cluster))
	}
	return problems
}

// clientProblems finds what keeps clients from using this member.
func clientProblems(s *snapshot) (problems []health.Problem) {
	if s.lacksAuth {
		problems = append(problems, health.AuthMissing(s.id))
	}
	if nodes := reach.WithoutPseudoNodeID(s.cutOffNodes); len(nodes) > 0 {
		problems = append(problems, health.UnreachableFromNodes(s.id, s.grpcAddr, nodes))
	} else if len(s.cutOffNodes) > 0 {
		problems = append(problems, health.UnreachableFromClients(s.id, s.grpcAddr))
	}
	if s.exceededLimit == admit.OpenFilesLimitName {
		problems = append(problems, health.OpenFileLimitReached(s.id, s.connections, s.openFiles))
	} else if s.exceededLimit != "" {
		problems = append(problems, health.ConnectionLimitReached(s.id, s.connections))
	}
	return problems
}

// advertisedGRPCAddr returns this member's advertised gRPC address.
func (m *Monitor) advertisedGRPCAddr() string {
	for _, other := range m.member.Members() {
		if other.Record.GetId() == m.member.ID() {
			return other.Record.GetGrpcAddr()
		}
	}
	return ""
}

// reportedProblems returns the problems that other members report, and their slow disks.
func reportedProblems(s *snapshot) (problems []health.Problem) {
	for _, other := range s.members {
		problems = append(problems, health.FromProtos(other.Report.GetProblems())...)
		if id := other.Record.GetId(); other.SlowWrites > 0 {
			problems = append(problems, health.DiskSlow(id, other.SlowWrites))
		}
	}
	return problems
}

func membershipProblems(s *snapshot) (problems []health.Problem) {
	if ids, addr := sharedLoopbackAddr(s.members); len(ids) > 0 {
		problems = append(problems, health.MembersOnLoopback(ids, addr))
	}
	plan := machine.MemberPlan(s.view)
	for _, other := range s.members {
		if id := other.Record.GetId(); !other.Voter && slices.Contains(plan.GetPromote(), id) {
			problems = append(problems, health.PromotionPending(id))
		}
	}
	if lost := missingMemberIDs(plan, s.members); s.status.MissingVoters > 0 && len(lost) > 0 && plan.GetRecovered() {
		problems = append(problems, health.MembersMissing(s.status.MissingVoters, lost, true, s.admitsMembers))
	}
	return problems
}

func sharedAddressProblems(s *snapshot) []health.Problem {
	if s.sharedAddr == "" {
		return nil
	}
	return []health.Problem{health.NodesShareAddress(s.nodesAtAddr, s.sharedAddr)}
}

// schemaProblems returns one problem if any node can't apply a schema.
func schemaProblems(s *snapshot) []health.Problem {
	failing := s.nodesWhere(func(n heartbeat.NodeStatus) bool { return n.SchemaFailure.Region != 0 })
	if len(failing) == 0 {
		return nil
	}
	n := failing[0]
	return []health.Problem{health.SchemaNotApplied(n.ID, n.SchemaFailure.Region, n.SchemaFailure.Reason, len(failing)-1)}
}

// protocolProblems finds nodes that send wrong heartbeats, or that advertise a wrong address.
func protocolProblems(s *snapshot) (problems []health.Problem) {
	if nodes := s.nodesWhere(func(n heartbeat.NodeStatus) bool { return n.ProtocolError != "" }); len(nodes) > 0 {
		problems = append(problems, health.NodeBreaksProtocol(nodes[0].ID, nodes[0].ProtocolError, len(nodes)-1))
	}
	if len(s.wrongAddresses) > 0 {
		w := s.wrongAddresses[0]
		problems = append(problems, health.WrongNodeAtAddress(w.Node, w.Addr, w.Down, w.Caller, w.Refusal, len(s.wrongAddresses)-1))
	}
	return problems
}

func paceProblems(s *snapshot) []health.Problem {
	switch {
	case s.pace.Behind:
		canExtend := s.view.ClusterVersion() >= config.ExtendedLeaseMinVersion
		return []health.Problem{health.LeaderBehind(s.pace.Delay, s.pace.Interval, s.grantedLease, canExtend)}
	case s.settings.ExtendedLease > 0 && s.pace.Recovering:
		return []health.Problem{health.HeartbeatsSlowedDown(s.pace.Interval, s.grantedLease)}
	}
	return nil
}

// failoverProblems finds what keeps regions and groups from getting a new writer.
func failoverProblems(s *snapshot) (problems []health.Problem) {
	if h := s.halt; h.Kind != "" {
		problems = append(problems, health.FailoverPaused(h.Cause, h.Advice, h.Command).Since(time.UnixMilli(h.SinceMs)))
	}
	for _, w := range s.leaseWaits {
		problems = append(problems, health.FailoverAwaitsLeaseExpiry(w.Node, w.Describe(s.now)))
	}
	return append(problems, s.groupProblems...)
}

// missingMemberIDs returns the ids of the members that a restore or recovery dropped, and that have
// not been added back.
func missingMemberIDs(plan *storagepb.MemberPlan, members []raftfsm.Member) []string {
	return slices.DeleteFunc(slices.Clone(plan.GetLost()), func(id string) bool {
		return slices.ContainsFunc(members, func(m raftfsm.Member) bool { return m.Record.GetId() == id })
	})
}

// sharedLoopbackAddr finds members that advertise the same loopback gRPC address. That is a
// misconfiguration, because clients can reach at most one of them.
func sharedLoopbackAddr(members []raftfsm.Member) (ids []string, addr string) {
	by := map[string][]string{}
	for _, m := range members {
		own := m.Record.GetGrpcAddr()
		if host, err := hostport.Host(own); err == nil && hostport.IsLoopback(host) {
			if by[own] = append(by[own], m.Record.GetId()); len(by[own]) > max(1, len(ids)) {
				ids, addr = by[own], own
			}
		}
	}
	return ids, addr
}
