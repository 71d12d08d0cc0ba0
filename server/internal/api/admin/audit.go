package admin

import (
	"context"
	"fmt"

	"github.com/metasrv/metasrv/audit"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// AuditService implements the Audit gRPC service, which lists audited calls.
type AuditService struct {
	metasrvpb.UnimplementedAuditServer
	member Backend
	budget *respond.MemoryBudget
}

// NewAudit returns the Audit service.
func NewAudit(m Backend, budget *respond.MemoryBudget) *AuditService {
	return &AuditService{member: m, budget: budget}
}

// auditPageTokenFormat is the format of an audit page token: the timestamp and id of the page's
// last record.
const auditPageTokenFormat = "%d.%d"

func auditPageToken(p audit.Position) string {
	return fmt.Sprintf(auditPageTokenFormat, p.TimeMs, p.ID)
}

// parseAuditPageToken parses the page token of req into an audit log position. It returns zero for
// the first page.
func parseAuditPageToken(req respond.PageRequest) (audit.Position, error) {
	var p audit.Position
	if token := req.GetPageToken(); token != "" {
		if _, err := fmt.Sscanf(token, auditPageTokenFormat, &p.TimeMs, &p.ID); err != nil || auditPageToken(p) != token {
			return p, respond.InvalidPageTokenError(token)
		}
	}
	return p, nil
}

func (s *AuditService) ListCalls(ctx context.Context, req *metasrvpb.ListCallsRequest) (*metasrvpb.ListCallsResponse, error) {
	before, err := parseAuditPageToken(req)
	if err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	release, err := s.member.BeginScan(ctx, &view)
	if err != nil {
		return nil, err
	}
	defer release()
	page := s.budget.NewPage(ctx, req.GetLimit()).WithScanRelease(release)
	resp := &metasrvpb.ListCallsResponse{Header: view.Header()}
	filter := audit.Filter{
		SinceMs: req.GetSinceMs(), Who: req.GetWho(), Method: req.GetMethod(), Object: req.GetObject(), OnlyFailed: req.GetOnlyFailed(),
	}
	resp.NextPageToken, err = respond.Paginate(page, resp, audit.Latest(view, filter, before),
		func(c *metasrvpb.AuditedCall) error { return page.Add(c) },
		func(c *metasrvpb.AuditedCall) string { return auditPageToken(audit.PositionOf(c)) })
	return resp, err
}
