package server

import (
	"context"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// clusterService implements the Cluster service. This file has members and sessions. The RPCs for
// nodes are in cluster_nodes.go.
type clusterService struct {
	metasrvpb.UnimplementedClusterServer
	*services
}

func (s clusterService) Status(ctx context.Context, _ *metasrvpb.StatusRequest) (*metasrvpb.StatusResponse, error) {
	return s.monitor.Status(ctx), nil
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
