package raftfsm

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
)

// ProbeMembers asks the other members with the given ids for their status now. It returns those
// that respond within Timing.PeerTimeout and know no later term, with the status from the response.
func (n *Node) ProbeMembers(ctx context.Context, ids []string) []Member {
	return n.probe(ctx, ids, func(r *peerpb.TermRequest) { r.Readiness = true })
}

// ProbeMemberLinks is like ProbeMembers, but each member first tests its links to the other voters.
// A member of an earlier release ignores that part of the request, and reports no links.
func (n *Node) ProbeMemberLinks(ctx context.Context, ids []string) []Member {
	return n.probe(ctx, ids, func(r *peerpb.TermRequest) {
		r.Readiness = true
		r.Ping = &peerpb.PingRequest{}
	})
}

// isLinkProbe reports whether r comes from ProbeMemberLinks. A periodic ping never asks for
// readiness, because its response must stay small.
func isLinkProbe(r *peerpb.TermRequest) bool { return r.GetReadiness() && r.GetPing() != nil }

// probeOwnLinks returns this member's links after a request to each other voter. A link is down if
// its request fails. The requests get half of Timing.PeerTimeout, so that the caller still waits.
func (n *Node) probeOwnLinks(ctx context.Context) (links []*peerpb.Link) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.PeerTimeout/2)
	defer cancel()
	known := map[raft.ServerID]*peerpb.Link{}
	for _, l := range n.Links() {
		known[raft.ServerID(l.GetMemberId())] = l
	}
	isDown := func(s raft.Server) bool { return known[s.ID].GetState() == peerpb.LinkState_LINK_STATE_DOWN }
	voters := n.group.voters()
	responses := n.peers.fetchStatuses(ctx, slices.DeleteFunc(slices.Clone(voters), isDown), false)
	for _, s := range voters {
		if string(s.ID) == n.cfg.MemberID {
			continue
		}
		link := &peerpb.Link{MemberId: string(s.ID), RoundTripUs: known[s.ID].GetRoundTripUs(), State: known[s.ID].GetState()}
		if responses[s.ID] == nil {
			link.State = peerpb.LinkState_LINK_STATE_DOWN
		}
		links = append(links, link)
	}
	return links
}

func (n *Node) probe(ctx context.Context, ids []string, fill func(*peerpb.TermRequest)) (responding []Member) {
	term := n.group.raft.CurrentTerm()
	asked := slices.DeleteFunc(slices.Clone(n.group.configuration().Servers), func(s raft.Server) bool {
		return !slices.Contains(ids, string(s.ID))
	})
	responses := n.peers.sendTermRequests(ctx, asked, fill)
	for _, m := range n.Members() {
		resp := responses[raft.ServerID(m.Record.GetId())]
		if resp.GetTerm() == 0 || resp.GetTerm() > term {
			continue
		}
		m.DiskFull = diskLevelOf(resp) != disk.LevelOK
		m.NotReady = resp.GetNotReady()
		m.Notices = resp.GetNotices()
		m.Report = resp.GetReport()
		if resp.GetPing() != nil {
			m.Links = resp.GetPing().GetLinks()
		}
		responding = append(responding, m)
	}
	return responding
}

// UnansweredFor returns for about how long the member id has not responded to the polls of the
// metasrv leader, or 0. It shows a silent cut some seconds before Member.Silent does, but also one
// late response.
func (n *Node) UnansweredFor(id string) time.Duration {
	return time.Duration(n.monitor.reportOf(raft.ServerID(id)).missedPolls) * disk.MeasureInterval
}
