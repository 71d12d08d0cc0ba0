package tables

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/member"
)

// ReportFailures stores what a frontend can't use, in the memory of the metasrv leader.
func (s *RouterService) ReportFailures(_ context.Context, req *metasrvpb.ReportFailuresRequest) (*metasrvpb.ReportFailuresResponse, error) {
	if req.GetFrontend() == "" {
		return nil, metasrv.InvalidArgument("frontend", "is missing")
	}
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	t.Tracker.Suspects().RecordFrontend(req, time.Now())
	return &metasrvpb.ReportFailuresResponse{Header: member.NewResponseHeader(s.member.View())}, nil
}
