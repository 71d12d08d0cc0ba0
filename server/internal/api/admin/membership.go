package admin

import (
	"context"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server/internal/hostport"
	"github.com/metasrv/metasrv/server/internal/member"
)

// AddMember adds a member as a non-voter.
func (s *MaintenanceService) AddMember(ctx context.Context, req *metasrvpb.AddMemberRequest) (*metasrvpb.AddMemberResponse, error) {
	server, err := parseRaftServer(req.GetId(), req.GetRaftAddr())
	if err != nil {
		return nil, err
	}
	index, err := s.member.AddMember(ctx, server, raftfsm.MemberChangeOptions{At: req.GetConfigurationIndex(), Promote: req.GetPromote()})
	if err != nil {
		return nil, err
	}
	s.member.Log().Info("member added as a non-voter", "added", server.ID, "raft_addr", server.RaftAddr, "promote", req.GetPromote(), "index", index)
	return &metasrvpb.AddMemberResponse{Header: member.NewResponseHeader(s.member.View()), ConfigurationIndex: index, Promotes: req.GetPromote()}, nil
}

// PromoteMember makes a non-voter a voter.
func (s *MaintenanceService) PromoteMember(ctx context.Context, req *metasrvpb.PromoteMemberRequest) (*metasrvpb.PromoteMemberResponse, error) {
	if err := member.ValidateID(req.GetId()); err != nil {
		return nil, err
	}
	index, err := s.member.PromoteMember(ctx, s.member.ResolveID(req.GetId()), raftfsm.MemberChangeOptions{At: req.GetConfigurationIndex()})
	if err != nil {
		return nil, err
	}
	s.member.AnnounceMembers() // clients must learn of the new voter in case this member fails
	s.member.Log().Info("member promoted to a voter", "promoted", req.GetId(), "index", index)
	return &metasrvpb.PromoteMemberResponse{Header: member.NewResponseHeader(s.member.View()), ConfigurationIndex: index}, nil
}

// RemoveMember permanently removes a member from the cluster. It takes no name, because a repeated
// call would remove the member's successor.
func (s *MaintenanceService) RemoveMember(ctx context.Context, req *metasrvpb.RemoveMemberRequest) (*metasrvpb.RemoveMemberResponse, error) {
	if err := member.ValidateID(req.GetId()); err != nil {
		return nil, err
	}
	index, err := s.member.RemoveMember(ctx, req.GetId(), raftfsm.RemoveMemberOptions{Force: req.GetForce(), Shrink: req.GetShrink()}, raftfsm.MemberChangeOptions{At: req.GetConfigurationIndex()})
	if err != nil {
		return nil, err
	}
	s.member.Log().Info("member removed", "removed", req.GetId(), "force", req.GetForce(), "shrink", req.GetShrink(), "index", index)
	return &metasrvpb.RemoveMemberResponse{Header: member.NewResponseHeader(s.member.View()), ConfigurationIndex: index}, nil
}

// UpdateMember changes the raft address of a member.
func (s *MaintenanceService) UpdateMember(ctx context.Context, req *metasrvpb.UpdateMemberRequest) (*metasrvpb.UpdateMemberResponse, error) {
	server, err := parseRaftServer(s.member.ResolveID(req.GetId()), req.GetRaftAddr())
	if err != nil {
		return nil, err
	}
	index, err := s.member.UpdateMember(ctx, server, raftfsm.MemberChangeOptions{At: req.GetConfigurationIndex()})
	if err != nil {
		return nil, err
	}
	s.member.Log().Info("raft address of a member changed", "changed", server.ID, "raft_addr", server.RaftAddr, "index", index)
	return &metasrvpb.UpdateMemberResponse{Header: member.NewResponseHeader(s.member.View()), ConfigurationIndex: index}, nil
}

// TransferLeadership makes another voter the metasrv leader. It can be called on any member.
func (s *MaintenanceService) TransferLeadership(
	ctx context.Context, req *metasrvpb.TransferLeadershipRequest,
) (*metasrvpb.TransferLeadershipResponse, error) {
	id, err := s.member.RequestTransfer(ctx, s.member.ResolveID(req.GetId()))
	if err != nil {
		return nil, err
	}
	s.member.Log().Info("leadership handed over", "to", id)
	return &metasrvpb.TransferLeadershipResponse{Header: member.NewResponseHeader(s.member.View()), Id: id}, nil
}

func parseRaftServer(id, raftAddr string) (raftfsm.Server, error) {
	if err := member.ValidateID(id); err != nil {
		return raftfsm.Server{}, err
	}
	host, err := hostport.Host(raftAddr)
	switch {
	case err != nil:
		return raftfsm.Server{}, metasrv.InvalidArgument("raft_addr", "%q is not host:port", raftAddr)
	case hostport.IsUnspecified(host) || strings.HasSuffix(raftAddr, ":0"):
		return raftfsm.Server{}, metasrv.InvalidArgument("raft_addr", "%s can't be dialled; name the address at which the other members reach it", raftAddr)
	}
	return raftfsm.Server{ID: id, RaftAddr: raftAddr}, nil
}
