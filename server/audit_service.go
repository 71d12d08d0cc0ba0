package server

import (
	"context"
	"fmt"

	"github.com/metasrv/metasrv/audit"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// auditService implements the Audit service with package audit.
type auditService struct {
	metasrvpb.UnimplementedAuditServer
	*services
}

// placeToken is the format of page tokens: the place of the last call of a page.
const placeToken = "%d.%d"

func callToken(p audit.Place) string { return fmt.Sprintf(placeToken, p.TimeMs, p.ID) }

// callBehind returns the place after which a page begins. It is zero for the first page.
func callBehind(req respond.PageRequest) (audit.Place, error) {
	var p audit.Place
	if token := req.GetPageToken(); token != "" {
		if _, err := fmt.Sscanf(token, placeToken, &p.TimeMs, &p.ID); err != nil || callToken(p) != token {
			return p, respond.InvalidToken(token)
		}
	}
	return p, nil
}

func (s auditService) ListCalls(ctx context.Context, req *metasrvpb.ListCallsRequest) (*metasrvpb.ListCallsResponse, error) {
	before, err := callBehind(req)
	if err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	leave, err := s.member.BeginScan(ctx, &view)
	if err != nil {
		return nil, err
	}
	defer leave()
	page := s.answers.NewPage(ctx, req.GetLimit()).InScan(leave)
	resp := &metasrvpb.ListCallsResponse{Header: view.Header()}
	filter := audit.Filter{
		SinceMs: req.GetSinceMs(), Who: req.GetWho(), Method: req.GetMethod(), Object: req.GetObject(), OnlyFailed: req.GetOnlyFailed(),
	}
	resp.NextPageToken, err = respond.Paginate(page, resp, audit.Latest(view, filter, before),
		func(c *metasrvpb.AuditedCall) error { return page.Add(c) },
		func(c *metasrvpb.AuditedCall) string { return callToken(audit.PlaceOf(c)) })
	return resp, err
}
