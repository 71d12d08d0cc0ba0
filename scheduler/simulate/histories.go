package simulate

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/history"
)

// historyCycle is the time, in seconds, after which all ring buffers of a load history are back at
// their first slot. Scenarios start at a multiple of it, so that scenario time and Unix time map to
// the same slots.
const historyCycle = 91 * 24 * hour

// historyRecorder records the simulated region loads in a real history.Store.
type historyRecorder struct {
	store    *history.Store
	recorder *history.SimulatedLoop
	// startUnix is the Unix time that corresponds to scenario time 0.
	startUnix int64
	// unitsPerLoad is the conversion factor from scenario load to capacity units.
	unitsPerLoad float64
	// tableNumbers lists the scenario's table numbers, sorted. tables[k] lists the region indexes
	// of the k-th table, whose id is metasrv.FirstTableID + k.
	tableNumbers []int
	tables       [][]int
	// ids maps indexes in Scenario.Regions to region ids. indexes is the inverse, by the position
	// of the table and the region number.
	ids     []metasrv.RegionID
	indexes [][]int
}

func newHistoryRecorder(s *Scenario) *historyRecorder {
	m := &historyRecorder{store: history.NewStore(), unitsPerLoad: 1, startUnix: (s.History/historyCycle + 200) * historyCycle, ids: make([]metasrv.RegionID, len(s.Regions))}
	byNumber, sizes := map[int][]int{}, map[metasrv.TableID]int{}
	for i, r := range s.Regions {
		byNumber[r.Table] = append(byNumber[r.Table], i)
	}
	m.tableNumbers = slices.Sorted(maps.Keys(byNumber))
	for k, number := range m.tableNumbers {
		m.tables, sizes[tableID(k)] = append(m.tables, byNumber[number]), len(byNumber[number])
		for n, i := range byNumber[number] {
			m.ids[i] = metasrv.NewRegionID(tableID(k), uint32(n))
		}
		m.indexes = append(m.indexes, slices.Clone(byNumber[number]))
	}
	m.recorder = history.NewSimulatedLoop(m.store, sizes)
	return m
}

func tableID(position int) metasrv.TableID {
	return metasrv.FirstTableID + metasrv.TableID(position)
}

// capacityUnitsPerLoad returns the conversion factor from scenario load to capacity units. It
// scales every capacity to at least 100, because nodes report capacities as integers.
func capacityUnitsPerLoad(s *Scenario) float64 {
	unit := 1.0
	for _, n := range s.Nodes {
		for n.Capacity*unit < 100 {
			unit *= 10
		}
	}
	return unit
}

// regionIndex returns the index of the given region in Scenario.Regions.
func (m *historyRecorder) regionIndex(id metasrv.RegionID) int {
	return m.indexes[id.Table()-metasrv.FirstTableID][id.Number()]
}

// wallTime converts a scenario time in seconds to a time.Time.
func (m *historyRecorder) wallTime(at int64) time.Time { return time.Unix(m.startUnix+at, 0) }

// recordStep records one step's loads. When a load window completes, it updates the History of each
// region.
func (m *historyRecorder) recordStep(at, step int64, loads []Load, regions []balance.Region) {
	ended := m.recorder.Add(m.startUnix+at, m.startUnix+at+step, func(id metasrv.RegionID) heartbeat.Rates {
		l := loads[m.regionIndex(id)]
		return heartbeat.Rates{RCUs: l.Read * m.unitsPerLoad, WCUs: l.Write * m.unitsPerLoad}
	})
	if !ended {
		return
	}
	snapshot := m.store.Snapshot()
	defer snapshot.Release()
	for k, table := range m.tables {
		for n, h := range snapshot.Table(tableID(k)) {
			regions[table[n]].History = h
		}
	}
}
