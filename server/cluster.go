package server

import (
	"context"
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
	status := s.member.Status()
	resp := &metasrvpb.StatusResponse{
		Header:         &metasrvpb.ResponseHeader{ClusterId: status.ClusterID, Revision: status.Revision},
		Member:         &metasrvpb.Member{Id: s.member.ID()},
		Leader:         s.member.LeaderInfo(),
		Term:           status.Term,
		AppliedIndex:   status.AppliedIndex,
		FlushedIndex:   status.FlushedIndex,
		ImageBytes:     status.ImageBytes,
		UptimeMs:       uint64(time.Since(s.started).Milliseconds()),
		LeaderReady:    s.member.RequireLeader() == nil,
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
	if t := s.member.Tracker(); t != nil && s.member.RequireLeader() == nil {
		view := s.member.View()
		resp.FailoverPaused, resp.LeaseWaits = s.member.PauseReason(view), observed.DescribeLeaseWaits(ctx, view, t, s.member.ReplicaCounter())
		resp.Notices, resp.GroupProblems = s.notices(time.Now()), s.groupProblems(view)
		if term := s.member.Term(); term != nil {
			resp.OrphanedTables = term.Restore.Orphaned()
			resp.Problems = append(resp.Problems, s.clusterProblems(term, status)...)
		}
	}
	if status.DiskFull != nil {
		resp.DiskFull = status.DiskFull.Error()
	}
	for _, m := range s.member.MemberInfos() {
		if m.GetId() == s.member.ID() {
			resp.Member = m
		}
	}
	return resp
}

func (s clusterService) ListMembers(ctx context.Context, req *metasrvpb.ListMembersRequest) (*metasrvpb.ListMembersResponse, error) {
	// After the read, raft on this member knows every configuration up to the index of the state.
	r, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ListMembersResponse{
		Header: r.Header(), Members: s.member.MemberInfos(), ConfigurationIndex: s.member.Status().ConfigurationIndex,
	}, nil
}

func (s clusterService) OpenSession(ctx context.Context, req *metasrvpb.OpenSessionRequest) (*metasrvpb.OpenSessionResponse, error) {
	var result storagepb.OpenSessionResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_OPEN_SESSION, &storagepb.OpenSession{}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.OpenSessionResponse{Header: h, Session: result.GetSession()}, nil
}

func (s clusterService) CloseSession(ctx context.Context, req *metasrvpb.CloseSessionRequest) (*metasrvpb.CloseSessionResponse, error) {
	if req.GetSession() == 0 {
		return nil, metasrv.InvalidArgument("session", "is 0")
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CLOSE_SESSION,
		&storagepb.CloseSession{Session: req.GetSession()}, &emptypb.Empty{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.CloseSessionResponse{Header: h}, nil
}
