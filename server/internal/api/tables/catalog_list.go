package tables

import (
	"context"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/respond"
)

func (s *CatalogService) ListTables(ctx context.Context, req *metasrvpb.ListTablesRequest) (*metasrvpb.ListTablesResponse, error) {
	after, err := parseTablePageToken(req)
	if err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	filter := catalog.Filter{Catalog: req.GetCatalogName(), Schema: req.GetSchemaName(), AllStates: req.GetAllStates(), Retained: req.GetRetained()}
	if err := filter.Check(view); err != nil {
		return nil, err
	}
	tables, token := catalog.StoredAfter(view, after.ID), func(t catalog.StoredTable) string { return respond.IDPageToken(uint64(t.ID)) }
	if unpaged := req.GetLimit() == 0 && req.GetPageToken() == ""; unpaged || req.GetByName() {
		tables, token = filter.After(view, after), func(t catalog.StoredTable) string { return respond.NamePageToken(t.Position().String()) }
	} else if filter.Retained {
		tables = catalog.RetainedAfter(view, after.ID)
	}
	resp := &metasrvpb.ListTablesResponse{Header: view.Header()}
	if req.GetByName() {
		resp.ByName = new(true)
	}
	page := s.budget.NewPage(ctx, req.GetLimit())
	page.MaxScanned = catalog.MaxScanned
	part := strings.ToLower(req.GetNameContains())
	resp.NextPageToken, err = respond.Paginate(page, resp, tables, func(t catalog.StoredTable) error {
		if !filter.Matches(t) || part != "" && !strings.Contains(strings.ToLower(t.Name.String()), part) {
			return nil
		}
		return addTable(page, t, req.GetView())
	}, token)
	return resp, err
}

// parseTablePageToken parses the page token of req into a catalog position. Unless req sorts by
// name, only the ID field is set.
func parseTablePageToken(req *metasrvpb.ListTablesRequest) (catalog.Position, error) {
	if !req.GetByName() {
		id, err := respond.ParseIDPageToken(req)
		return catalog.Position{ID: metasrv.TableID(id)}, err
	}
	name, err := respond.ParseNamePageToken(req)
	if err != nil || name == "" {
		return catalog.Position{}, err
	}
	position, ok := catalog.ParsePosition(name)
	if !ok {
		err = respond.InvalidPageTokenError(req.GetPageToken())
	}
	return position, err
}

// addTable adds a table to a page, without decoding the table.
func addTable(page *respond.Page, table catalog.StoredTable, view metasrvpb.TableView) error {
	return page.AddFunc(func(b []byte) ([]byte, error) { return table.AppendTo(b, view) })
}
