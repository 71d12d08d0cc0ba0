package server

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/groups"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
)

func (s clusterService) ListGroups(ctx context.Context, req *metasrvpb.ListGroupsRequest) (*metasrvpb.ListGroupsResponse, error) {
	after, err := respond.AfterName(req)
	if err != nil {
		return nil, err
	}
	view, leave, err := s.member.ScanAsLeader(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer leave()
	page := s.answers.NewPage(ctx, req.GetLimit()).InScan(leave)
	resp := &metasrvpb.ListGroupsResponse{Header: view.Header()}
	rest := seq.Filter(heartbeat.Groups(view), func(g *storagepb.GroupRecord) bool { return g.Name > after })
	resp.NextPageToken, err = respond.Paginate(page, resp, rest,
		func(g *storagepb.GroupRecord) error {
			info, err := s.groupInfo(view, g)
			if err != nil {
				return err
			}
			return page.Add(info)
		},
		func(g *storagepb.GroupRecord) string { return respond.NameToken(g.Name) })
	return resp, err
}

// groupInfo returns a group in the form of the API. On the metasrv leader it includes what the
// heartbeats of the group's nodes have reported.
func (s *services) groupInfo(view state.View, g *storagepb.GroupRecord) (*metasrvpb.GroupInfo, error) {
	t := s.member.Term()
	if t == nil {
		return &metasrvpb.GroupInfo{Status: heartbeat.GroupView{Group: g}.Status(view)}, nil
	}
	now := time.Now()
	seen, err := t.Tracker.GroupView(view, g, now)
	if err != nil {
		return nil, err
	}
	seen.Paused = s.member.PauseReason(view)
	plan := seen.Plan(t.Tracker.Config())
	info := &metasrvpb.GroupInfo{Status: seen.Status(view), Writing: seen.Writing(), Problem: plan.Problem}
	if plan.Waits != "" {
		info.Problem = fmt.Sprintf("%s; it waits until %s for the last lease of that node",
			plan.Waits, observed.ClockTime(t.Tracker.LeaseEnd(metasrv.NodeID(g.WriterNodeId)), now))
	}
	if info.Problem == "" && g.Restored && g.Epoch == 0 && machine.Quarantined(view) != nil {
		info.Problem = "it gets its first writer when the quarantine ends, because a node with writes may still report; see: metactl quarantine show"
	}
	if g.SuccessorNodeId != 0 {
		info.Successor = &metasrvpb.Peer{Id: g.SuccessorNodeId, Addr: member.NodeAddresses(view)(metasrv.NodeID(g.SuccessorNodeId))}
	}
	if g.WriterNodeId != 0 {
		info.LeaseLeftMs = leftOf(t.Tracker.LeaseEnd(metasrv.NodeID(g.WriterNodeId)), now)
	}
	return info, nil
}

// maxGroupProblems is the highest number of groups that the status names.
const maxGroupProblems = 10

// groupProblems returns a text for each group that can't be written, or that has nodes out of sync.
// Groups whose nodes keep no leases have no elections, and are left out.
func (s *services) groupProblems(view state.View) (problems []string) {
	for g, err := range heartbeat.Groups(view) {
		if err != nil || len(problems) == maxGroupProblems {
			break
		}
		if g.Epoch == 0 && !g.Restored || len(g.Members) == 0 {
			continue
		}
		info, err := s.groupInfo(view, g)
		var behind []uint64
		for _, m := range g.Members {
			if !m.InSync {
				behind = append(behind, m.NodeId)
			}
		}
		switch {
		case err != nil:
		case info.Problem != "":
			problems = append(problems, fmt.Sprintf("group %s can't be written: %s", g.Name, info.Problem))
		case g.Epoch == 0:
		case !info.Writing:
			problems = append(problems, fmt.Sprintf("group %s can't be written: its writer, node %d, has not begun to write", g.Name, g.WriterNodeId))
		case len(behind) > 0:
			problems = append(problems, fmt.Sprintf("nodes %v of group %s are not in sync", behind, g.Name))
		}
	}
	return problems
}

// leftOf returns the milliseconds from now until end, or 0 if end has passed.
func leftOf(end, now time.Time) uint64 {
	return uint64(max(0, end.Sub(now).Milliseconds()))
}

// ElectGroupWriter gives a group another writer. It may return before the new writer writes. The
// metasrv leader then completes the change, even if another member becomes metasrv leader.
func (s clusterService) ElectGroupWriter(
	ctx context.Context, req *metasrvpb.ElectGroupWriterRequest,
) (*metasrvpb.ElectGroupWriterResponse, error) {
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	view, err := s.member.Barrier(ctx)
	if err != nil {
		return nil, err
	}
	g, err := groups.ChangeWriter(ctx, t.Term, view, req, func(ctx context.Context, change *storagepb.ChangeGroup) (*storagepb.GroupRecord, error) {
		var result storagepb.ChangeGroupResult
		_, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP, change, &result)
		return result.GetGroup(), err
	})
	if err != nil {
		return nil, err
	}
	view = s.member.View()
	info, err := s.groupInfo(view, g)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ElectGroupWriterResponse{Header: member.HeaderAt(view), Group: info}, nil
}
