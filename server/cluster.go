package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// clusterService implements the Cluster service. This file has members and sessions. The RPCs for
// nodes are in cluster_nodes.go.
type clusterService struct {
	metasrvpb.UnimplementedClusterServer
	*services
}

func (s clusterService) Status(ctx context.Context, _ *metasrvpb.StatusRequest) (*metasrvpb.StatusResponse, error) {
	return s.status(ctx), nil
}

// status returns what this member says about itself, and about the cluster if it leads.
func (s *services) status(ctx context.Context) *metasrvpb.StatusResponse {
	status := s.node.Status()
	resp := &metasrvpb.StatusResponse{
		Header:         &metasrvpb.ResponseHeader{ClusterId: status.ClusterID, Revision: status.Revision},
		Member:         &metasrvpb.Member{Id: s.memberID},
		Leader:         s.leader(),
		Term:           status.Term,
		AppliedIndex:   status.AppliedIndex,
		FlushedIndex:   status.FlushedIndex,
		ImageBytes:     status.ImageBytes,
		UptimeMs:       uint64(time.Since(s.started).Milliseconds()),
		LeaderReady:    s.requireLeader() == nil,
		ClusterVersion: status.ClusterVersion,
		Split:          status.Split,
		Quarantined:    status.Quarantined,
		WaitsFor:       status.Waiting,
		ClaimedBy:      status.ClaimedBy,
		NotReady:       failures(s.readiness()),

		Problems:       s.ownProblems(status),
		Process:        status.Process,
		LeaderPriority: &status.LeaderPriority,

		DiskFreeBytes: status.DiskFreeBytes,
		Security:      s.settings(),
	}
	if t := s.tracker(); t != nil && s.requireLeader() == nil {
		view := s.node.View()
		resp.FailoverPaused, resp.LeaseWaits = s.pausedWhy(view), observed.DescribeLeaseWaits(ctx, view, t, s.placed)
		resp.Notices, resp.GroupProblems = s.notices(time.Now()), s.groupProblems(view)
		if term := s.term.Load(); term != nil {
			resp.OrphanedTables = term.restore.Orphaned()
			resp.Problems = append(resp.Problems, s.clusterProblems(term, status)...)
		}
	}
	if status.DiskFull != nil {
		resp.DiskFull = status.DiskFull.Error()
	}
	for _, m := range s.members() {
		if m.GetId() == s.memberID {
			resp.Member = m
		}
	}
	return resp
}

func (s clusterService) ListMembers(ctx context.Context, req *metasrvpb.ListMembersRequest) (*metasrvpb.ListMembersResponse, error) {
	// After the read, raft on this member knows every configuration up to the index of the state.
	r, err := s.read(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ListMembersResponse{
		Header: r.header(), Members: s.members(), ConfigurationIndex: s.node.Status().ConfigurationIndex,
	}, nil
}

// members returns the members that this member knows, sorted by id.
func (s *services) members() []*metasrvpb.Member {
	var members []*metasrvpb.Member
	for _, m := range s.node.Members() {
		member := memberOf(m.Record)
		member.Voter, member.Leader = m.Voter, m.Leader
		member.SilentMs = uint64(m.Silent.Milliseconds())
		members = append(members, member)
	}
	slices.SortFunc(members, func(a, b *metasrvpb.Member) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return members
}

func (s clusterService) OpenSession(ctx context.Context, req *metasrvpb.OpenSessionRequest) (*metasrvpb.OpenSessionResponse, error) {
	var result storagepb.OpenSessionResult
	h, err := s.execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_OPEN_SESSION, &storagepb.OpenSession{}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.OpenSessionResponse{Header: h, Session: result.GetSession()}, nil
}

func (s clusterService) CloseSession(ctx context.Context, req *metasrvpb.CloseSessionRequest) (*metasrvpb.CloseSessionResponse, error) {
	if req.GetSession() == 0 {
		return nil, metasrv.InvalidArgument("session", "is 0")
	}
	h, err := s.execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CLOSE_SESSION,
		&storagepb.CloseSession{Session: req.GetSession()}, &emptypb.Empty{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.CloseSessionResponse{Header: h}, nil
}
