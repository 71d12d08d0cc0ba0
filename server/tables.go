package server

import (
	"context"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/respond"
)

func (s catalogService) ListTables(ctx context.Context, req *metasrvpb.ListTablesRequest) (*metasrvpb.ListTablesResponse, error) {
	after, err := placeBehind(req)
	if err != nil {
		return nil, err
	}
	view, err := s.read(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	e := s.answers.NewPage(ctx, req.GetLimit())
	defer e.Close()
	tables := tableList{
		Page: e, view: req.GetView(),
		filter: catalog.Filter{Catalog: req.GetCatalogName(), Schema: req.GetSchemaName(), AllStates: req.GetAllStates()},
	}
	if err := tables.filter.Check(view); err != nil {
		return nil, err
	}
	resp := &metasrvpb.ListTablesResponse{Header: view.header()}
	var last catalog.StoredTable
	whole := req.GetLimit() == 0 && req.GetPageToken() == ""
	if whole || req.GetByName() {
		if last, err = tables.addPage(tables.filter.Behind(view, after)); last.ID > 0 {
			resp.NextPageToken = respond.NameToken(last.Place().String())
		}
	} else {
		last, err = tables.addPage(catalog.StoredBehind(view, after.ID))
		resp.NextPageToken = respond.IDToken(uint64(last.ID))
	}
	if err != nil {
		return nil, err
	}
	if req.GetByName() {
		resp.ByName = proto.Bool(true)
	}
	e.Attach(resp)
	return resp, nil
}

// placeBehind returns the place after which a page begins. If the request doesn't sort by name,
// only the id of the place is set.
func placeBehind(req *metasrvpb.ListTablesRequest) (catalog.Place, error) {
	if !req.GetByName() {
		id, err := respond.AfterID(req)
		return catalog.Place{ID: metasrv.TableID(id)}, err
	}
	name, err := respond.AfterName(req)
	if err != nil || name == "" {
		return catalog.Place{}, err
	}
	place, ok := catalog.ParsePlace(name)
	if !ok {
		err = respond.InvalidToken(req.GetPageToken())
	}
	return place, err
}

// tableList makes the tables of a response.
type tableList struct {
	*respond.Page
	filter catalog.Filter
	view   metasrvpb.TableView
}

// addPage adds tables until the page is full. It returns the last table that it has checked, or an
// empty table if no tables are left.
func (l tableList) addPage(tables iter.Seq2[catalog.StoredTable, error]) (last catalog.StoredTable, err error) {
	scanned := 0
	for table, err := range tables {
		if err == nil {
			err = l.CheckContext()
		}
		if err != nil {
			return catalog.StoredTable{}, err
		}
		if l.Full() || l.Limit > 0 && scanned == catalog.MaxScanned {
			return last, nil
		}
		scanned++
		last = table
		if l.filter.Takes(table) {
			if err := l.add(table); err != nil {
				return catalog.StoredTable{}, err
			}
		}
	}
	return catalog.StoredTable{}, nil
}

func (l tableList) add(table catalog.StoredTable) error {
	return l.AddFunc(func(b []byte) ([]byte, error) { return table.AppendTo(b, l.view) })
}
