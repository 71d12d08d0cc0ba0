package server

import (
	"context"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/server/internal/monitor"
)

// canServeClients reports whether this member is ready and can either serve as leader or redirect
// clients to the leader.
func (s *Server) canServeClients() bool {
	if !monitor.AllPassed(s.monitor.Readiness()) {
		return false
	}
	record, ok := s.member.Leader()
	if ok && record.GetId() == s.cfg.NodeID {
		return s.member.RequireLeader() == nil
	}
	return ok && record.GetGrpcAddr() != ""
}

// refreshHealthLoop periodically refreshes the gRPC health status, the announced member list and
// the authorizer, until ctx is done.
func (s *Server) refreshHealthLoop(ctx context.Context) error {
	for range sleep.NowAndEvery(ctx, healthRefreshInterval) {
		s.authorizer.RefreshAuthRequirement()
		s.member.AnnounceMembers()
		s.services.health.SetServingStatus("", servingStatus(monitor.AllPassed(s.monitor.Readiness())))
		s.services.health.SetServingStatus(leaderHealthService, servingStatus(s.member.RequireLeader() == nil))
	}
	return nil
}

func servingStatus(ok bool) healthpb.HealthCheckResponse_ServingStatus {
	if ok {
		return healthpb.HealthCheckResponse_SERVING
	}
	return healthpb.HealthCheckResponse_NOT_SERVING
}
