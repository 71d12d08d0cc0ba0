package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/load"
)

// UnknownHeat is the value of a column whose load is unknown. It is below all loads.
const UnknownHeat = -1

// HeatAxis describes the columns of a heat map.
type HeatAxis struct {
	// Start is the beginning of the first column in Unix seconds. Step is a minute or an hour.
	Start, Step int64
	Columns     int
	// Value reduces a load to the number that the map shows.
	Value func(load.Load) float32
}

// NewHeatAxis returns the columns for the given number of hours before now. One hour has a column
// for each complete minute. Otherwise the last column is the current hour.
func NewHeatAxis(now time.Time, hours int, value func(load.Load) float32) HeatAxis {
	if hours <= 1 {
		return HeatAxis{Start: now.Unix()/minute*minute - hour, Step: minute, Columns: hour / minute, Value: value}
	}
	return HeatAxis{Start: (now.Unix()/hour + 1 - int64(hours)) * hour, Step: hour, Columns: hours, Value: value}
}

func (a HeatAxis) newRow() []float32 { return slices.Repeat([]float32{UnknownHeat}, a.Columns) }

// set stores l in the column that contains the Unix time at, if there is one.
func (a HeatAxis) set(row []float32, at int64, l load.Load) {
	if column := (at - a.Start) / a.Step; at >= a.Start && column < int64(len(row)) {
		row[column] = a.Value(l)
	}
}

// NodeHeat returns the mean load of a datanode in each column.
func (s *Store) NodeHeat(id metasrv.NodeID, a HeatAxis) []float32 {
	row := a.newRow()
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := s.nodes[id]; n != nil {
		intervals := n.hours
		if a.Step == minute {
			intervals = n.minutes
		}
		for _, i := range intervals {
			a.set(row, i.Start, i.Mean)
		}
	}
	return row
}

// RegionHeat returns the mean load of a region in each column. Only the busiest regions have
// minutes and hours. The samples of other regions are left out: they don't mark unknown times.
func (s *Store) RegionHeat(id metasrv.RegionID, a HeatAxis) []float32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return a.regionRow(s.busyRegions[id])
}

// RouteHeat returns the RegionHeat of each region of a table's route. New regions have their share
// of their sources at once, also before the loop has recorded the change.
func (s *Store) RouteHeat(table metasrv.TableID, route *storagepb.RouteRecord, a HeatAxis) (rows [][]float32) {
	routed := map[metasrv.RegionID]bool{}
	for _, r := range route.GetRegions() {
		routed[metasrv.RegionID(r.GetRegionId())] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var replaced []uint32
	for id := range s.busyRegions {
		if id.Table() == table && !routed[id] {
			replaced = append(replaced, id.Number())
		}
	}
	slices.Sort(replaced)
	targets := s.inheritBusy(s.busyOrigins(table, route, replaced).equalShares(table))
	for _, r := range route.GetRegions() {
		id := metasrv.RegionID(r.GetRegionId())
		rows = append(rows, a.regionRow(cmp.Or(targets[id], s.busyRegions[id])))
	}
	return rows
}

// regionRow returns the columns of b, which may be nil.
func (a HeatAxis) regionRow(b *busyRegionHistory) []float32 {
	row := a.newRow()
	if b == nil {
		return row
	}
	cells := b.Hours[:]
	if a.Step == minute {
		cells = b.Minutes[:]
	}
	last, size := b.LastMinute/a.Step, int64(len(cells))
	for i := max(0, last-size+1, a.Start/a.Step); i <= last; i++ {
		if mean, known := cells[i%size].Mean.Load(); known {
			a.set(row, i*a.Step, mean)
		}
	}
	return row
}
