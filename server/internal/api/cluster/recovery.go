package cluster

import (
	"cmp"
	"context"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/member"
)

// RecoverRegions elects the newest surviving replicas of regions, or says what that would lose.
func (s *Service) RecoverRegions(ctx context.Context, req *metasrvpb.RecoverRegionsRequest) (*metasrvpb.RecoverRegionsResponse, error) {
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	if _, err := s.member.Barrier(ctx); err != nil {
		return nil, err
	}
	regions, err := t.Failover.Recover(ctx, req)
	if err != nil {
		return nil, cmp.Or(context.Cause(t.Context()), err)
	}
	return &metasrvpb.RecoverRegionsResponse{Header: member.NewResponseHeader(s.member.View()), Regions: regions}, nil
}
