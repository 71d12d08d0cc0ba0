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
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/reach"
)

// FillReport fills r, this member's report to the metasrv leader, with local problems, security
// settings and reachability data.
func (m *Monitor) FillReport(r *peerpb.MemberReport) {
	if !m.serving.Load() {
		return
	}
	v := m.member.Reachability()
	problems, notices := m.ownProblems(m.member.Status(), time.Now())
	r.Problems, r.Notices = health.ToProtos(problems), health.ToProtos(notices)
	r.ProcessId = m.member.Status().Process
	r.ForeignNodes = m.foreign.recent(time.Now())
	r.Unreachable = len(v.CutOffNodes()) > 0
	r.Security, r.Expiries = m.Settings(), access.ExpiringSoon(m.Authorizer.CallerCredentials(time.Now()), time.Now())
	if store := m.Certificates["client"]; store != nil {
		r.Certificate = store.Certificate().Raw
	}
	if _, leads := m.member.Leadership(); !leads {
		r.SearchingNodeIds = v.NodesSeekingLeader(time.Now())
	}
}

// ownProblems returns the local problems and notices, with their start times.
func (m *Monitor) ownProblems(status raftfsm.Status, now time.Time) (problems, notices []health.Problem) {
	all := slices.Concat(m.localProblems(status), m.localNotices(now), m.memory().MemberProblems())
	return health.SplitNotices(m.starts.own.Update(all, now))
}

// localProblems returns the problems of this member, and of its connections to the other members.
func (m *Monitor) localProblems(status raftfsm.Status) (problems []health.Problem) {
	add := func(p health.Problem) { problems = append(problems, p) }
	if status.Conflict != nil {
		add(health.LeaderLacksCommittedEntries(m.member.ID(), status.Conflict))
	}
	if status.Twin != "" {
		add(health.DuplicateMember(m.member.ID(), "a second time, with the raft address "+status.Twin))
	}
	peers := m.member.PeerStatus()
	for _, other := range peers.Strangers {
		if other.WaitsFor != "" {
			add(health.MemberNotJoined(other.ID, health.JoinWait{Reason: other.WaitsFor, Command: other.Command}))
			continue
		}
		problems = append(problems, health.WrongMemberAtAddress(other.At.ID, other.At.RaftAddr, other.ID, other.Cluster))
	}
	problems = append(problems, m.tlsProblems(peers.TLSFailures)...)
	if m.Authorizer.CheckAuthRequirement() != nil {
		add(health.AuthMissing(m.member.ID()))
	}
	switch missing := m.member.Reachability().CutOffNodes(); {
	case len(missing) == 0:
	case len(reach.WithoutPseudoNodeID(missing)) == 0:
		add(health.UnreachableFromClients(m.member.ID(), m.advertisedGRPCAddr()))
	default:
		add(health.UnreachableFromNodes(m.member.ID(), m.advertisedGRPCAddr(), reach.WithoutPseudoNodeID(missing)))
	}
	if limit, connections := m.Conns.ExceededLimit(); limit == admit.OpenFilesLimitName {
		add(health.OpenFileLimitReached(m.member.ID(), connections, m.Conns.Files.Limit))
	} else if limit != "" {
		add(health.ConnectionLimitReached(m.member.ID(), connections))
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

// clusterProblems returns cluster-wide problems and the problems reported by other members. It must
// be called on the metasrv leader.
func (m *Monitor) clusterProblems(t *member.Term, status raftfsm.Status) (problems []health.Problem) {
	members := m.member.Members()
	for _, other := range members {
		problems = append(problems, health.FromProtos(other.Report.GetProblems())...)
		if id := other.Record.GetId(); other.SlowWrites > 0 {
			problems = append(problems, health.DiskSlow(id, other.SlowWrites))
		}
	}
	if ids, addr := sharedLoopbackAddr(members); len(ids) > 0 {
		problems = append(problems, health.MembersOnLoopback(ids, addr))
	}
	view := m.member.View()
	plan := machine.MemberPlan(view)
	for _, other := range members {
		if id := other.Record.GetId(); !other.Voter && slices.Contains(plan.GetPromote(), id) {
			problems = append(problems, health.PromotionPending(id))
		}
	}
	if lost := missingMemberIDs(plan, members); status.MissingVoters > 0 && len(lost) > 0 && plan.GetRecovered() {
		problems = append(problems, health.MembersMissing(status.MissingVoters, lost, true, m.AdmitsMembers))
	}
	if addr, nodes := t.Tracker.SharedAddress(view, time.Now()); addr != "" {
		problems = append(problems, health.NodesShareAddress(nodes, addr))
	}
	nodes, _ := t.Tracker.Nodes(view, time.Now()) // the list of nodes reports the error
	problems = slices.Concat(problems, servingProblems(view, t.Tracker), damageProblems(view, t), blockedProblems(view, t.Tracker),
		schemaProblems(nodes), deletionProblems(view, t.Tracker, nodes), m.foreignNodeProblems(view, members, nodes))
	if nodes = slices.DeleteFunc(nodes, func(n heartbeat.NodeStatus) bool { return n.ProtocolError == "" }); len(nodes) > 0 {
		problems = append(problems, health.NodeBreaksProtocol(nodes[0].ID, nodes[0].ProtocolError, len(nodes)-1))
	}
	if all := t.Tracker.WrongAddresses(view, time.Now()); len(all) > 0 {
		w := all[0]
		problems = append(problems, health.WrongNodeAtAddress(w.Node, w.Addr, w.Down, w.Caller, w.Refusal, len(all)-1))
	}
	switch pace, lease := t.Tracker.Pace(), t.Tracker.Config().Lease; {
	case pace.Behind:
		canExtend := view.ClusterVersion() >= config.ExtendedLeaseMinVersion
		problems = append(problems, health.LeaderBehind(pace.Delay, pace.Interval, lease, canExtend))
	case t.Settings().ExtendedLease > 0 && pace.Recovering:
		problems = append(problems, health.HeartbeatsSlowedDown(pace.Interval, lease))
	}
	return append(problems, m.violations.Load().problems(view, time.Now())...)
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
