package cluster

import (
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/events"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/respond"
)

func (s *Service) ListEvents(ctx context.Context, req *metasrvpb.ListEventsRequest) (*metasrvpb.ListEventsResponse, error) {
	before, err := respond.ParseIDPageToken(req)
	if err != nil {
		return nil, err
	}
	filter := events.Filter{AfterID: req.GetAfterId(), BeforeID: before, SinceMs: req.GetSinceMs(), KindPrefix: req.GetKind(), Node: req.GetNodeId()}
	if req.GetTable() != "" {
		if filter.Table, err = metasrv.ParseTableName(req.GetTable()); err != nil {
			return nil, err
		}
	}
	resp := &metasrvpb.ListEventsResponse{}
	if t := s.member.Term(); t != nil && before == 0 && req.GetHeader().GetReadLevel() != metasrvpb.ReadLevel_READ_LEVEL_STALE {
		if err := t.Events.Flush(ctx); err != nil {
			resp.Incomplete = "the latest events are missing: " + err.Error()
		}
	}
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	resp.Header, resp.LastId = view.Header(), events.LastID(view)
	page := s.budget.NewPage(ctx, req.GetLimit()).WithScanRelease(release)
	resp.NextPageToken, err = respond.Paginate(page, resp, events.Latest(view, filter),
		func(e *metasrvpb.Event) error { return page.Add(e) },
		func(e *metasrvpb.Event) string { return respond.IDPageToken(e.Id) })
	return resp, err
}
