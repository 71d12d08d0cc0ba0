package admin

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// Bounds of the TTL of idle sessions. Below the minimum, a session could expire between two retries
// of a request.
const (
	MinSessionTTL = 10 * time.Second
	MaxSessionTTL = 7 * 24 * time.Hour
)

// sessionsFieldNumber is the protobuf field number of the session list in SessionsResponse.
const sessionsFieldNumber = 5

// Sessions lists the open client sessions. Only the metasrv leader serves it, because idle times
// are measured on the leader's clock.
func (s *MaintenanceService) Sessions(ctx context.Context, req *metasrvpb.SessionsRequest) (*metasrvpb.SessionsResponse, error) {
	after, err := respond.ParseIDPageToken(req)
	if err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	leadership, ok := s.member.Leadership()
	if !ok {
		return nil, s.member.NotLeaderError()
	}
	now := leadership.Now()
	resp := &metasrvpb.SessionsResponse{
		Header:          member.NewResponseHeader(view),
		TtlMs:           uint64(machine.SessionTTL(view, now).Milliseconds()),
		ConfiguredTtlMs: uint64(machine.ConfiguredSessionTTL(view).Milliseconds()),
		Open:            machine.CountSessions(view),
	}
	if req.GetLimit() == 0 {
		return resp, nil
	}
	page := s.budget.NewPage(ctx, req.GetLimit())
	page.FieldNumber = sessionsFieldNumber
	sessions := seq.FromPairs(machine.SessionsAfter(view, after), func(id uint64, r *storagepb.SessionRecord) *metasrvpb.SessionInfo {
		return &metasrvpb.SessionInfo{Session: id, IdleMs: uint64(now) - min(uint64(now), r.LastUsedMs), Results: r.Results, ResultBytes: r.ResultBytes}
	})
	resp.NextPageToken, err = respond.Paginate(page, resp, sessions,
		func(info *metasrvpb.SessionInfo) error { return page.Add(info) },
		func(info *metasrvpb.SessionInfo) string { return respond.IDPageToken(info.Session) })
	return resp, err
}

// ConfigureSessions changes the time after which sessions expire.
func (s *MaintenanceService) ConfigureSessions(
	ctx context.Context, req *metasrvpb.ConfigureSessionsRequest,
) (*metasrvpb.ConfigureSessionsResponse, error) {
	if ttl := req.GetTtlMs(); ttl < uint64(MinSessionTTL.Milliseconds()) || ttl > uint64(MaxSessionTTL.Milliseconds()) {
		return nil, metasrv.InvalidArgument("ttl_ms", "sessions can be forgotten from %s to %s after their last use, not %s",
			MinSessionTTL, MaxSessionTTL, time.Duration(ttl)*time.Millisecond)
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SESSIONS,
		&storagepb.ConfigureSessions{TtlMs: req.GetTtlMs()}, &storagepb.SessionConfig{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ConfigureSessionsResponse{Header: h}, nil
}
