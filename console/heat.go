package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	heatRows = 32
	// heatLevels is the number of colours. Their scale is logarithmic.
	heatLevels = 9
	// The ratio between the loads of two adjacent colours follows the data, within these bounds.
	minHeatRatio, maxHeatRatio = 1.25, 3
	// minHeatColumns is the width of a map with a short history.
	minHeatColumns = 12
)

// heatPanel is a heat map, with the procedures that it marks on its time axis.
type heatPanel struct {
	*panel[*metasrvpb.GetHeatMapResponse]
	request    *metasrvpb.GetHeatMapRequest
	procedures *panel[*metasrvpb.ListProceduresResponse]
	names      *nodeNames
}

func fetchHeat(p *page, request *metasrvpb.GetHeatMapRequest, procedures *panel[*metasrvpb.ListProceduresResponse]) heatPanel {
	request.Metric, request.Hours = p.metric(), p.hours()
	return heatPanel{fetch(p, p.cluster.GetHeatMap, request), request, procedures, &p.names}
}

// heatMap is a heat map as SVG paths. A column is one unit wide.
type heatMap struct {
	StartMs, StepMs int64
	Columns         int
	Unit            string
	Rows            []heatRow
	// Legend has the highest load of each colour. Times labels the axis at even distances.
	Legend, Times []string
	// Moves covers the columns in which a replica or a region leader has moved.
	Moves string
}

type heatRow struct {
	Label, Href, Peak string
	// Paths has the cells of each colour. No path covers an unknown cell.
	Paths [heatLevels]string
	// Values has the text of each cell, with spaces between them.
	Values string
}

// Map returns the drawing, or nil if there are no rows. It omits columns before the first load.
func (h heatPanel) Map() *heatMap {
	rows := h.Data.GetRows()
	if len(rows) == 0 {
		return nil
	}
	lowest, peak, skip := float32(math.MaxFloat32), float32(4), max(0, len(rows[0].GetValues())-minHeatColumns)
	for _, row := range rows {
		for column, v := range row.GetValues() {
			if v >= 0 {
				peak, skip = max(peak, v), min(skip, column)
			}
			if v > 0 {
				lowest = min(lowest, v)
			}
		}
	}
	ratio := min(max(math.Pow(float64(peak/lowest), 1.0/(heatLevels-1)), minHeatRatio), maxHeatRatio)
	step := int64(h.Data.GetStepMs())
	m := &heatMap{StartMs: h.Data.GetStartMs() + int64(skip)*step, StepMs: step, Columns: len(rows[0].GetValues()) - skip}
	m.Unit = []string{"RCU/s + WCU/s", "RCU/s", "WCU/s"}[h.request.GetMetric()]
	for _, row := range rows {
		drawn := drawHeatRow(row.GetValues()[skip:], peak, ratio)
		drawn.Label, drawn.Href = h.label(row)
		m.Rows = append(m.Rows, drawn)
	}
	for level := range heatLevels {
		m.Legend = append(m.Legend, formatRate(float64(peak)*math.Pow(ratio, float64(level+1-heatLevels))))
	}
	layout := "15:04"
	if h.request.GetHours() > 1 {
		layout = "Mon 15:04"
	}
	for i := range int64(3) {
		m.Times = append(m.Times, time.UnixMilli(m.StartMs+i*step*int64(m.Columns)/2).UTC().Format(layout))
	}
	m.Moves = h.drawMoves(m)
	return m
}

// HasRegions reports whether the rows are regions.
func (h heatPanel) HasRegions() bool {
	return h.request.GetTableName() != nil || h.request.GetSubject() == metasrvpb.HeatMapSubject_HEAT_MAP_SUBJECT_REGIONS
}

func (h heatPanel) label(row *metasrvpb.HeatMapRow) (text, href string) {
	region := metasrv.RegionID(row.GetRegionId()).String()
	switch {
	case row.GetNodeId() != 0:
		text, href = "node "+h.names.withID(row.GetNodeId()), fmt.Sprint("nodes/", row.GetNodeId())
	case row.GetRegionId() == 0:
		text, href = shortName(row.GetTableName()), tableHref(row.GetTableName())
	case h.request.GetTableName() == nil && row.GetCount() == 1:
		text, href = region+" "+shortName(row.GetTableName()), "regions/"+region
	default:
		text, href = region, "regions/"+region
	}
	if row.GetCount() > 1 {
		text += " + " + formatCount(row.GetCount()-1) + " more"
	}
	return text, href
}

func drawHeatRow(values []float32, peak float32, ratio float64) heatRow {
	row := heatRow{Peak: "–"}
	levels, texts := make([]int, len(values)), make([]string, len(values))
	for i, v := range values {
		if levels[i], texts[i] = -1, "?"; v >= 0 {
			levels[i], texts[i] = int(max(0, math.Ceil(heatLevels-1+math.Log(float64(v/peak))/math.Log(ratio)))), formatRate(float64(v))
		}
	}
	for from, to := 0, 0; from < len(levels); from = to {
		for to < len(levels) && levels[to] == levels[from] {
			to++
		}
		if level := levels[from]; level >= 0 && level < heatLevels {
			row.Paths[level] += fmt.Sprintf("M%d 1H%d", from, to)
		}
	}
	if highest := slices.Max(values); highest >= 0 {
		row.Peak = formatRate(float64(highest))
	}
	row.Values = strings.Join(texts, " ")
	return row
}

func (h heatPanel) drawMoves(m *heatMap) (path string) {
	marked, table := make([]bool, m.Columns), h.request.GetTableName()
	for _, r := range h.procedures.Data.GetProcedures() {
		column := (r.GetEndedAtMs() - m.StartMs) / m.StepMs
		if r.GetState() != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE || r.GetRegionId() == 0 || r.GetEndedAtMs() < m.StartMs ||
			column >= int64(m.Columns) || marked[column] || table != nil && !proto.Equal(table, r.GetTableName()) {
			continue
		}
		marked[column] = true
		path += fmt.Sprintf("M%d.2 1h.6", column)
	}
	return path
}
