package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// table adds what the templates need to a table of the API, which may be nil.
type table struct{ *metasrvpb.Table }

// Partitioning describes the partition rule.
func (t table) Partitioning() string {
	switch rule := t.GetPartitionRule(); {
	case rule.GetRange() != nil:
		return clip(200, formatCountOf(len(rule.GetRange().GetBounds()), "range")+" of "+strings.Join(rule.GetRange().GetColumns(), ", "))
	case rule.GetExpression() != nil:
		return clip(200, formatCountOf(len(rule.GetExpression().GetPartitions()), "expression")+" of "+strings.Join(rule.GetExpression().GetColumns(), ", "))
	case rule.GetHash() != nil:
		return clip(200, formatCountOf(rule.GetHash().GetPartitions(), "hash partition")+" of "+strings.Join(rule.GetHash().GetColumns(), ", "))
	}
	return "–"
}

// Keys describes the rows of a partition.
func (t table) Keys(number uint32) string {
	if all := t.GetPartitionRule().GetExpression().GetPartitions(); int(number) < len(all) {
		return clip(160, partition.FormatExpression(all[number], nil))
	}
	bounds := t.GetPartitionRule().GetRange().GetBounds()
	if int(number) >= len(bounds) {
		return fmt.Sprint("partition ", number)
	}
	bound := func(i uint32) string {
		return clip(80, strings.Join(mapSlice(bounds[i].GetValues(), func(m *metasrvpb.Value) string {
			value, _ := partition.FromProto(m) // metasrv has validated the rule
			return value.String()
		}), ", "))
	}
	if number == 0 {
		return "below " + bound(0)
	}
	return bound(number-1) + " to " + bound(number)
}

type tablePage struct {
	*page
	Table       table
	Note        string
	Columns     []*metasrvpb.Column
	ColumnPager pager
	List        *panel[*metasrvpb.ListRegionsResponse]
	Nodes       *panel[*metasrvpb.ListNodesResponse]
	Regions     []region
	Pager       pager
	Grid        []gridZone
	Top         ranking
	Heat        heatPanel
	Timeline    *timeline
	// Limits is set only for a table with limits.
	Limits *statsPanel
}

func parseTableName(text string) (*metasrvpb.TableName, error) {
	name, err := metasrv.ParseTableName(text)
	return &metasrvpb.TableName{CatalogName: name.Catalog, SchemaName: name.Schema, TableName: name.Table}, err
}

func showTable(p *page) error {
	name, err := parseTableName(p.r.PathValue("name"))
	if err != nil {
		return err
	}
	found := fetch(p, p.catalog.GetTable, &metasrvpb.GetTableRequest{TableName: name})
	t := tablePage{
		page:  p,
		List:  fetch(p, p.cluster.ListRegions, &metasrvpb.ListRegionsRequest{TableName: name}),
		Nodes: fetch(p, p.cluster.ListNodes, &metasrvpb.ListNodesRequest{}),
		Top:   ranking{fetch(p, p.cluster.GetTopLoad, &metasrvpb.GetTopLoadRequest{Count: partition.MaxPartitions, Filter: &metasrvpb.GetTopLoadRequest_TableName{TableName: name}})},
		Heat:  fetchHeat(p, &metasrvpb.GetHeatMapRequest{TableName: name, Rows: heatRows}, fetchProcedures(p, timelineFilter{})),
	}
	t.Timeline = fetchTimeline(p, timelineFilter{table: fullName(name)}, 10)
	p.reads.Wait()
	if err := found.notFound(); err != nil || found.err == nil && p.Param("dropped") != "" {
		return showDropped(p, name, err)
	}
	t.Table, t.Note = table{found.Data.GetTable()}, found.Note
	if schema.HasLimit(t.Table.GetSchema()) {
		t.Limits = new(fetchStats(p, []table{t.Table}))
		p.reads.Wait()
	}
	t.Columns, t.ColumnPager = paginate(p, "column", t.Table.GetSchema().GetColumns(), 25)
	regions := regionsOf(t.List.Data)
	slices.SortFunc(regions, func(a, b region) int { return cmp.Compare(a.GetPartitionNumber(), b.GetPartitionNumber()) })
	t.Regions, t.Pager = paginate(p, "from", regions, gridColumns(regions))
	t.Grid = newGrid(regions, t.Regions, nodesOf(t.Nodes.Data))
	return p.render("table", shortName(name), t)
}

// LoadOf returns the recent load of a region, or nil if it has none.
func (t tablePage) LoadOf(id uint64) *metasrvpb.RankedLoad {
	for _, l := range t.Top.Data.GetRegions() {
		if l.GetRegionId() == id {
			return l
		}
	}
	return nil
}
