package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxNamesakes is the number of dropped tables that are shown for a name.
const maxNamesakes = 1000

// droppedList is a panel with a page of tables that are dropped, but retained.
type droppedList struct{ tableList }

// fetchDropped sorts by id, because the names of dropped tables have no index.
func fetchDropped(p *page, nameContains string) droppedList {
	return droppedList{tableList{fetch(p, skipEmptyPages(p.catalog.ListTables, (*metasrvpb.ListTablesResponse).GetTables), &metasrvpb.ListTablesRequest{
		Retained: true, NameContains: nameContains, View: metasrvpb.TableView_TABLE_VIEW_SUMMARY, Limit: pageSize, PageToken: p.Param("dropped-after"),
	})}}
}

// Rows returns the tables of the page.
func (l droppedList) Rows() []table {
	return mapSlice(onlyRetained(l.Data).GetTables(), func(t *metasrvpb.Table) table { return table{t} })
}

func (l droppedList) nextPageToken() string { return onlyRetained(l.Data).GetNextPageToken() }

// onlyRetained returns nil if list has public tables, as members of earlier releases respond.
func onlyRetained(list *metasrvpb.ListTablesResponse) *metasrvpb.ListTablesResponse {
	if tables := list.GetTables(); len(tables) > 0 && tables[0].GetState() != metasrvpb.TableState_TABLE_STATE_RETAINED {
		return nil
	}
	return list
}

// fetchNamesakes searches all pages for the retained tables with a name.
func fetchNamesakes(p *page, name *metasrvpb.TableName) tableList {
	search := func(ctx context.Context, request *metasrvpb.ListTablesRequest, options ...grpc.CallOption) (*metasrvpb.ListTablesResponse, error) {
		request = proto.CloneOf(request)
		var found []*metasrvpb.Table
		for {
			list, err := p.catalog.ListTables(ctx, request, options...)
			if err != nil {
				return nil, err
			}
			for _, t := range onlyRetained(list).GetTables() {
				if proto.Equal(t.GetTableName(), name) {
					found = append(found, t)
				}
			}
			found = found[max(0, len(found)-maxNamesakes):]
			if request.PageToken = onlyRetained(list).GetNextPageToken(); request.PageToken == "" {
				return &metasrvpb.ListTablesResponse{Header: list.GetHeader(), Tables: found}, nil
			}
		}
	}
	return tableList{fetch(p, search, &metasrvpb.ListTablesRequest{
		Retained: true, CatalogName: name.GetCatalogName(), SchemaName: name.GetSchemaName(), NameContains: fullName(name),
		View: metasrvpb.TableView_TABLE_VIEW_SUMMARY, Limit: maxNamesakes,
	})}
}

type droppedPage struct {
	*page
	Name *metasrvpb.TableName
	// NameTaken is true if a public table has the name.
	NameTaken bool
	// Tables has the dropped tables with the name, the latest first.
	Tables []table
	Note   string
	Pager  pager
	Stats  statsPanel
	// ambiguous is true if several dropped tables had the name.
	ambiguous bool
}

// showDropped shows the retained tables with a name. notFound is nil if the name is in use.
func showDropped(p *page, name *metasrvpb.TableName, notFound error) error {
	list := fetchNamesakes(p, name)
	p.reads.Wait()
	tables := list.Rows()
	if len(tables) == 0 {
		if err := cmp.Or(list.err, notFound); err != nil {
			return err
		}
		return p.redirect(tableHref(name)) // it was undropped
	}
	slices.SortStableFunc(tables, func(a, b table) int {
		return cmp.Compare(b.GetRetention().GetDroppedAtMs(), a.GetRetention().GetDroppedAtMs())
	})
	d := droppedPage{page: p, Name: name, NameTaken: notFound == nil, Note: list.Note, ambiguous: len(tables) > 1}
	d.Tables, d.Pager = paginate(p, "from", tables, 10)
	d.Stats = fetchStats(p, d.Tables)
	return p.render("dropped", shortName(name), d)
}

// UndropCommand returns the command that brings t back.
func (d droppedPage) UndropCommand(t table) string {
	name := fullName(d.Name)
	switch {
	case d.NameTaken:
		return fmt.Sprintf("metactl table undrop --id %d --as undropped_%[1]d", t.GetId())
	case d.ambiguous, strings.HasPrefix(name, "-"), strings.ContainsFunc(name, func(c rune) bool { return !unicode.IsPrint(c) }):
		return fmt.Sprint("metactl table undrop --id ", t.GetId())
	}
	return "metactl table undrop " + shell.Quote(name)
}

// DroppedHref returns the link to a dropped table, whose name a public table may have too.
func (t table) DroppedHref() string { return tableHref(t.GetTableName()) + "?dropped=1" }
