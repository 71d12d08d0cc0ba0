package console

import (
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

type tablesPage struct {
	*page
	Tables       tableList
	Dropped      droppedList
	DroppedPager pager
	Stats        statsPanel
}

func showTables(p *page) error {
	t := tablesPage{page: p, Tables: fetchTables(p, p.Param("filter"))}
	t.Dropped = fetchDropped(p, p.Param("filter"))
	p.reads.Wait()
	t.DroppedPager = p.tokenPager("dropped-after", t.Dropped.nextPageToken())
	t.Stats = fetchStats(p, slices.Concat(t.Tables.Rows(), t.Dropped.Rows()))
	return p.render("tables", "Tables", t)
}

// tableList is a panel with a page of tables.
type tableList struct {
	*panel[*metasrvpb.ListTablesResponse]
}

// fetchTables sorts by name, except in a search: a scan by id needs no lookup for each table.
func fetchTables(p *page, nameContains string) tableList {
	return tableList{fetch(p, skipEmptyPages(p.catalog.ListTables, (*metasrvpb.ListTablesResponse).GetTables), &metasrvpb.ListTablesRequest{
		NameContains: nameContains, ByName: nameContains == "", View: metasrvpb.TableView_TABLE_VIEW_SUMMARY, Limit: pageSize, PageToken: p.Param("after"),
	})}
}

// Rows returns the tables of the page.
func (l tableList) Rows() []table {
	return mapSlice(l.Data.GetTables(), func(t *metasrvpb.Table) table { return table{t} })
}

// statsPanel is a panel with the size and the health of tables.
type statsPanel struct {
	*panel[*metasrvpb.GetTableStatsResponse]
}

func fetchStats(p *page, tables []table) statsPanel {
	return statsPanel{fetch(p, p.cluster.GetTableStats, &metasrvpb.GetTableStatsRequest{TableIds: mapSlice(tables, table.GetId)})}
}

// Of returns the stats of a table.
func (s statsPanel) Of(id uint64) tableStats {
	for _, stats := range s.Data.GetTables() {
		if stats.GetTableId() == id {
			return tableStats{stats}
		}
	}
	return tableStats{}
}

// tableStats adds what the templates need to the stats of a table, which may be nil.
type tableStats struct{ *metasrvpb.TableStats }

// tableHealth is the worst state of a table's regions, and the number of regions in that state.
type tableHealth struct {
	State   string
	Regions uint32
}

// Health returns the health of the table.
func (s tableStats) Health() tableHealth {
	switch {
	case s.GetUnservedRegions() > 0:
		return tableHealth{"unavailable", s.GetUnservedRegions()}
	case s.GetReadOnlyRegions() > 0:
		return tableHealth{"read-only", s.GetReadOnlyRegions()}
	case s.GetProblemRegions() > 0:
		return tableHealth{"degraded", s.GetProblemRegions()}
	case !s.HasSize():
		return tableHealth{State: "unknown"}
	}
	return tableHealth{State: "healthy"}
}

// HasSize reports whether a datanode has reported any region of the table.
func (s tableStats) HasSize() bool { return s.GetUnreportedRegions() < s.GetRegions() }

// IsThrottled reports whether a limit of the table has caused refusals in the last seconds.
func (s tableStats) IsThrottled() bool {
	const minUnitsPerSecond = 0.1
	return s.GetReadLimit().GetRefused()+s.GetWriteLimit().GetRefused() >= minUnitsPerSecond
}
