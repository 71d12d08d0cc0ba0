package server

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/hostport"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/reach"
)

// Report adds what the services know to the report that the metasrv leader gets of this member. The
// node of StartOn may call it.
func (s *Server) Report(r *peerpb.MemberReport) {
	if !s.ready.Load() {
		return
	}
	v := s.services.member.Reach()
	r.Problems, r.Unreachable = s.services.ownProblems(s.services.member.Status()), len(v.Stranded()) > 0
	r.Security, r.Expiries = s.securitySettings(), access.ExpiringSoon(s.services.gate.CallerCredentials(time.Now()), time.Now())
	if s.security != nil {
		r.Certificate = s.security.Certs.Certificate().Raw
	}
	if _, leads := s.services.member.Leadership(); !leads {
		r.SearchingNodeIds = v.Searching(time.Now())
	}
}

// ownProblems returns what this member finds wrong with itself, and with the addresses of the
// others.
func (s *services) ownProblems(status raftfsm.Status) (problems []*metasrvpb.Problem) {
	add := func(kind string, p health.Problem) { problems = append(problems, p.Of(kind, s.member.ID())) }
	if status.Conflict != nil {
		add(health.KindLostEntries, health.EntriesLost(s.member.ID(), status.Conflict))
	}
	if status.Twin != "" {
		add(health.KindCopiedMember, health.MemberCopied(s.member.ID(), "a second time, with the raft address "+status.Twin))
	}
	for _, other := range status.Strangers {
		problems = append(problems, health.OtherAtAddress(other.At.ID, other.At.RaftAddr, other.ID, other.Cluster).Of(health.KindWrongAddress, other.At.ID))
	}
	problems = append(problems, s.tlsProblems(status.TLSFailures)...)
	if s.gate.CheckServing() != nil {
		add(health.KindAuthMissing, health.AuthMissing(s.member.ID()))
	}
	switch missing := s.member.Reach().Stranded(); {
	case len(missing) == 0:
	case len(reach.WithoutClients(missing)) == 0:
		add(health.KindUnreachable, health.ClientsMissMember(s.member.ID(), s.clientAddr()))
	default:
		add(health.KindUnreachable, health.NodesMissMember(s.member.ID(), s.clientAddr(), reach.WithoutClients(missing)))
	}
	if limit, most := s.conns.Exceeded(); limit == admit.OpenFilesLimit {
		add(health.KindConnections, health.OutOfFiles(s.member.ID(), most, s.conns.Files.Limit))
	} else if limit != "" {
		add(health.KindConnections, health.OutOfConnections(s.member.ID(), most))
	}
	return problems
}

// clientAddr returns the client address that this member has published.
func (s *services) clientAddr() string {
	for _, m := range s.member.Members() {
		if m.Record.GetId() == s.member.ID() {
			return m.Record.GetGrpcAddr()
		}
	}
	return ""
}

// clusterProblems returns the problems of the other members, and of the cluster. Only the metasrv
// leader knows them.
func (s *services) clusterProblems(t *member.Term, status raftfsm.Status) (problems []*metasrvpb.Problem) {
	members := s.member.Members()
	for _, m := range members {
		problems = append(problems, m.Report.GetProblems()...)
		if id := m.Record.GetId(); m.SlowWrites > 0 {
			problems = append(problems, health.DiskSlow(id, m.SlowWrites).Of(health.KindSlowDisk, id))
		}
	}
	if ids, addr := onLoopback(members); len(ids) > 0 {
		problems = append(problems, health.MembersOnLoopback(ids, addr).Of(health.KindAddresses, ""))
	}
	view := s.member.View()
	plan := machine.Plan(view)
	for _, m := range members {
		if id := m.Record.GetId(); !m.Voter && slices.Contains(plan.GetPromote(), id) {
			problems = append(problems, health.PromotionDue(id).Of(health.KindPromotion, id))
		}
	}
	if lost := stillLost(plan, members); status.MissingVoters > 0 && len(lost) > 0 && plan.GetRecovered() {
		problems = append(problems, health.MembersMissing(status.MissingVoters, lost, "recovery").Of(health.KindMissingMembers, ""))
	}
	if addr, nodes := t.Tracker.SharedAddress(view, time.Now()); addr != "" {
		problems = append(problems, health.NodesShareAddress(nodes, addr).Of(health.KindSharedAddress, ""))
	}
	if all := t.Tracker.WrongAddresses(view, time.Now()); len(all) > 0 {
		w := all[0]
		problems = append(problems, health.OtherAtNodeAddress(w.Node, w.Addr, w.Down, w.Caller, w.Refusal, len(all)-1).Of(health.KindNodeAddress, ""))
	}
	return append(problems, s.violations.Load().problems(view, time.Now())...)
}

// stillLost returns the lost members of a plan, without those whose ids are in use again.
func stillLost(plan *storagepb.MemberPlan, members []raftfsm.Member) []string {
	return slices.DeleteFunc(slices.Clone(plan.GetLost()), func(id string) bool {
		return slices.ContainsFunc(members, func(m raftfsm.Member) bool { return m.Record.GetId() == id })
	})
}

// onLoopback returns members that advertise the same loopback address to clients. Clients reach at
// most one of them there.
func onLoopback(members []raftfsm.Member) (ids []string, addr string) {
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
