package cluster

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/admit"
)

const defaultHeatRows, maxHeatRows, maxHeatHours = 40, 200, 168

func (s *Service) GetHeatMap(ctx context.Context, req *metasrvpb.GetHeatMapRequest) (*metasrvpb.GetHeatMapResponse, error) {
	byTable := req.GetSubject() == metasrvpb.HeatMapSubject_HEAT_MAP_SUBJECT_TABLES
	value, err := loadMetric(req.GetMetric())
	switch {
	case err != nil:
		return nil, err
	case req.GetRows() > maxHeatRows:
		return nil, metasrv.InvalidArgument("rows", "is %d, at most %d are allowed", req.GetRows(), maxHeatRows)
	case req.GetHours() > maxHeatHours:
		return nil, metasrv.InvalidArgument("hours", "is %d, at most %d are known", req.GetHours(), maxHeatHours)
	case metasrvpb.HeatMapSubject_name[int32(req.GetSubject())] == "":
		return nil, metasrv.InvalidArgument("subject", "%d is unknown", req.GetSubject())
	case byTable && req.GetTableName() != nil:
		return nil, metasrv.InvalidArgument("table_name", "is only for a map of regions")
	}
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	m := heatMap{view: view, loads: s.loads, axis: history.NewHeatAxis(time.Now(), int(req.GetHours()), value)}
	switch {
	case req.GetTableName() != nil:
		err = m.addRegionsOf(ctx, catalog.NameOf(req.GetTableName()))
	case req.GetSubject() == metasrvpb.HeatMapSubject_HEAT_MAP_SUBJECT_UNSPECIFIED:
		err = m.addDatanodes(ctx, s.member.HeartbeatTracker())
	default:
		err = m.addBusyRegions(ctx, byTable)
	}
	if err != nil {
		return nil, err
	}
	return &metasrvpb.GetHeatMapResponse{
		Header: view.Header(), StartMs: m.axis.Start * 1000, StepMs: uint64(m.axis.Step) * 1000, Rows: m.reduce(cmp.Or(int(req.GetRows()), defaultHeatRows)),
	}, nil
}

// heatMap collects the rows of a heat map.
type heatMap struct {
	view  state.View
	loads *history.Store
	axis  history.HeatAxis
	rows  []*metasrvpb.HeatMapRow
	// inKeyOrder is true if adjacent rows have adjacent keys.
	inKeyOrder bool
}

func (m *heatMap) addDatanodes(ctx context.Context, tracker *heartbeat.Tracker) error {
	nodes, err := observed.Nodes(m.view, tracker, time.Now())
	for _, n := range nodes {
		if err := admit.Yield(ctx); err != nil {
			return err
		}
		if n.Role != metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
			m.rows = append(m.rows, &metasrvpb.HeatMapRow{NodeId: uint64(n.ID), Values: m.loads.NodeHeat(n.ID, m.axis)})
		}
	}
	return err
}

func (m *heatMap) addRegionsOf(ctx context.Context, name metasrv.TableName) error {
	record, err := router.Find(m.view, name)
	if err != nil {
		return err
	}
	m.inKeyOrder = catalog.HasRanges(catalog.TableValue(m.view, metasrv.TableID(record.Table.GetId())))
	values := m.loads.RouteHeat(metasrv.TableID(record.Table.GetId()), record.Route, m.axis)
	for i, r := range record.Route.GetRegions() { // in the order of the partitions
		m.rows = append(m.rows, &metasrvpb.HeatMapRow{TableName: record.Table.GetName(), RegionId: r.GetRegionId(), Values: values[i]})
	}
	return admit.Yield(ctx)
}

// addBusyRegions adds a row for each of the busiest regions, or their sum for each table.
func (m *heatMap) addBusyRegions(ctx context.Context, byTable bool) error {
	regions := m.loads.BusyRegionIDs()
	slices.Sort(regions)
	var name *metasrvpb.TableName
	for i, id := range regions {
		if err := admit.Yield(ctx); err != nil {
			return err
		}
		first := i == 0 || regions[i-1].Table() != id.Table()
		if first {
			name = publicTableName(m.view, id.Table())
		}
		switch values := m.loads.RegionHeat(id, m.axis); {
		case name == nil:
		case !byTable:
			m.rows = append(m.rows, &metasrvpb.HeatMapRow{TableName: name, RegionId: uint64(id), Values: values})
		case first:
			m.rows = append(m.rows, &metasrvpb.HeatMapRow{TableName: name, Values: values})
		default:
			sums := m.rows[len(m.rows)-1].Values
			for column, v := range values {
				if v != history.UnknownHeat {
					sums[column] = max(0, sums[column]) + v
				}
			}
		}
	}
	return nil
}

// reduce combines the rows into at most limit rows. It takes maxima, because a mean would hide a
// hot region.
func (m *heatMap) reduce(limit int) (rows []*metasrvpb.HeatMapRow) {
	totals := make(map[*metasrvpb.HeatMapRow]float32, len(m.rows))
	for _, row := range m.rows {
		var total float32
		for _, v := range row.Values {
			total += max(0, v)
		}
		totals[row] = total
	}
	busiestFirst := func(a, b *metasrvpb.HeatMapRow) int { return cmp.Compare(totals[b], totals[a]) }
	size := (len(m.rows) + limit - 1) / limit
	if !m.inKeyOrder {
		size = 1
		slices.SortStableFunc(m.rows, busiestFirst)
	}
	for rest := m.rows; len(rest) > 0; rest = rest[size:] {
		if size > len(rest) || len(rows) == limit-1 {
			size = len(rest)
		}
		combined := slices.MinFunc(rest[:size], busiestFirst)
		combined.Count = uint32(size)
		for _, row := range rest[:size] {
			for column, v := range row.Values {
				combined.Values[column] = max(combined.Values[column], v)
			}
		}
		rows = append(rows, combined)
	}
	return rows
}
