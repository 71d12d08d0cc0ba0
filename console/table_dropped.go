package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxNamesakes is the number of dropped tables that are searched for a name.
const maxNamesakes = 1000

// droppedList is a panel with a page of tables that are dropped, but retained.
type droppedList struct{ tableList }

func fetchDropped(p *page, request *metasrvpb.ListTablesRequest) droppedList {
	request.Retained, request.ByName, request.View = true, true, metasrvpb.TableView_TABLE_VIEW_SUMMARY
	request.Limit = cmp.Or(request.Limit, pageSize)
	return droppedList{tableList{fetch(p, skipEmptyPages(p.catalog.ListTables, (*metasrvpb.ListTablesResponse).GetTables), request)}}
}

// Rows returns the tables of the page. Members of earlier releases respond with public tables.
func (l droppedList) Rows() []table {
	return slices.DeleteFunc(l.tableList.Rows(), func(t table) bool { return t.GetState() != metasrvpb.TableState_TABLE_STATE_RETAINED })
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
	list := fetchDropped(p, &metasrvpb.ListTablesRequest{NameContains: fullName(name), Limit: maxNamesakes})
	p.reads.Wait()
	tables := slices.DeleteFunc(list.Rows(), func(t table) bool { return !proto.Equal(t.GetTableName(), name) })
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
