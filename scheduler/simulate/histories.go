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

// historyCycle is the common period of the ring buffers in a load history, in seconds. A scenario
// starts at a multiple of it, so policies can use scenario time or Unix time.
const historyCycle = 91 * 24 * hour

// histories has the load histories of the regions, in the same kind of store that a member uses.
type histories struct {
	store    *history.Store
	recorder *history.Offline
	// startUnix is the time 0 of the scenario, in Unix seconds.
	startUnix int64
	// unit is the number of capacity units in a load of 1.
	unit float64
	// numbers has the numbers of the scenario's tables, sorted. tables has the regions of each. The
	// first table has the id metasrv.FirstTableID.
	numbers []int
	tables  [][]int
	// ids has the id of each region, by its position in the scenario. positions is its inverse.
	ids       []metasrv.RegionID
	positions map[metasrv.RegionID]int
}

func newHistories(s *Scenario) *histories {
	m := &histories{store: history.NewStore(), unit: 1, startUnix: (s.History/historyCycle + 200) * historyCycle, ids: make([]metasrv.RegionID, len(s.Regions))}
	byNumber, sizes := map[int][]int{}, map[metasrv.TableID]int{}
	for i, r := range s.Regions {
		byNumber[r.Table] = append(byNumber[r.Table], i)
	}
	m.numbers = slices.Sorted(maps.Keys(byNumber))
	m.positions = make(map[metasrv.RegionID]int, len(s.Regions))
	for k, number := range m.numbers {
		m.tables, sizes[tableID(k)] = append(m.tables, byNumber[number]), len(byNumber[number])
		for n, i := range byNumber[number] {
			m.ids[i] = metasrv.NewRegionID(tableID(k), uint32(n))
			m.positions[m.ids[i]] = i
		}
	}
	m.recorder = history.NewOffline(m.store, sizes)
	return m
}

func tableID(position int) metasrv.TableID {
	return metasrv.FirstTableID + metasrv.TableID(position)
}

// unitOf returns the number of capacity units that a load of 1 stands for. Nodes state their
// capacities as whole numbers, so small ones are multiplied.
func unitOf(s *Scenario) float64 {
	unit := 1.0
	for _, n := range s.Nodes {
		for n.Capacity*unit < 100 {
			unit *= 10
		}
	}
	return unit
}

// region returns the position of a region in the scenario.
func (m *histories) region(id metasrv.RegionID) int { return m.positions[id] }

// time converts seconds of the scenario to a time.Time.
func (m *histories) time(at int64) time.Time { return time.Unix(m.startUnix+at, 0) }

// add adds the loads of a step, and gives the regions their new histories.
func (m *histories) add(at, step int64, loads []Load, regions []balance.Region) {
	ended := m.recorder.Add(m.startUnix+at, m.startUnix+at+step, func(id metasrv.RegionID) heartbeat.Rates {
		l := loads[m.region(id)]
		return heartbeat.Rates{RCUs: l.Read * m.unit, WCUs: l.Write * m.unit}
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
