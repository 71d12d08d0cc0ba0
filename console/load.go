package console

import (
	"math"
	"slices"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// chartsPerPage is the number of datanodes whose charts the load page shows at a time.
const chartsPerPage = 6

type loadPage struct {
	*page
	Top    ranking
	Heat   heatPanel
	Nodes  panel[*metasrvpb.ListNodesResponse]
	Charts []loadCharts
	Pager  pager
}

func showLoad(p *page) error {
	subject := metasrvpb.HeatMapSubject(metasrvpb.HeatMapSubject_value["HEAT_MAP_SUBJECT_"+strings.ToUpper(p.Param("by"))])
	l := loadPage{
		page: p, Top: fetchRanking(p, &metasrvpb.GetTopLoadRequest{}),
		Heat:  fetchHeat(p, &metasrvpb.GetHeatMapRequest{Subject: subject, Rows: heatRows}, fetchProcedures(p, timelineFilter{})),
		Nodes: read(p, p.cluster.ListNodes, &metasrvpb.ListNodesRequest{}),
	}
	datanodes := slices.DeleteFunc(nodesOf(l.Nodes.Data), node.IsFrontend)
	if len(datanodes) > chartsPerPage { // otherwise the charts keep their places
		sortNodes(datanodes, "load")
	}
	datanodes, l.Pager = paginate(p, "from", datanodes, chartsPerPage)
	for _, n := range datanodes {
		charts := fetchCharts(p, &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_NodeId{NodeId: n.ID()}})
		charts.Node = n
		l.Charts = append(l.Charts, charts)
	}
	return p.render("load", "Load", l)
}

func (p *page) metric() metasrvpb.LoadMetric {
	return metasrvpb.LoadMetric(metasrvpb.LoadMetric_value["LOAD_METRIC_"+strings.ToUpper(p.Param("metric"))])
}

// hours returns how far charts and heat maps look back.
func (p *page) hours() uint32 { return uint32(min(max(p.number("hours"), 1), 168)) }

// ranking is a panel with the busiest tables and regions.
type ranking struct {
	*panel[*metasrvpb.GetTopLoadResponse]
}

func fetchRanking(p *page, request *metasrvpb.GetTopLoadRequest) ranking {
	request.Metric = p.metric()
	return ranking{fetch(p, p.cluster.GetTopLoad, request)}
}

// bar is a row of a ranking. Its widths are percentages of the busiest row.
type bar struct {
	*metasrvpb.RankedLoad
	ReadWidth, WriteWidth float64
}

// Tables returns the rows for the busiest tables.
func (r ranking) Tables() []bar { return barsOf(r.Data.GetTables()) }

// Regions returns the rows for the busiest regions.
func (r ranking) Regions() []bar { return barsOf(r.Data.GetRegions()) }

func barsOf(loads []*metasrvpb.RankedLoad) []bar {
	var busiest float64
	for _, l := range loads {
		busiest = max(busiest, l.GetRcusPerSecond()+l.GetWcusPerSecond())
	}
	return mapSlice(loads, func(l *metasrvpb.RankedLoad) bar {
		return bar{l, math.Round(100 * l.GetRcusPerSecond() / busiest), math.Round(100 * l.GetWcusPerSecond() / busiest)}
	})
}
