package history

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// SimulatedLoop is the simulator's counterpart of Loop. The caller supplies the region loads and
// the time.
type SimulatedLoop struct {
	loop Loop
	// tables accumulates the capacity units served in the current load window. elapsed is how much
	// of the window has passed.
	tables  map[metasrv.TableID]tableLoadCounters
	elapsed time.Duration
	// sampled is a reusable buffer for Add.
	sampled []heartbeat.RegionRates
}

// NewSimulatedLoop returns a SimulatedLoop that records into the given store. regions maps each
// table to its region count. Regions are numbered from 0.
func NewSimulatedLoop(store *Store, regions map[metasrv.TableID]int) *SimulatedLoop {
	o := &SimulatedLoop{loop: Loop{Store: store, windowSeconds: load.Window}, tables: map[metasrv.TableID]tableLoadCounters{}}
	for id, count := range regions {
		o.CreateTable(id, count)
	}
	return o
}

// CreateTable starts to record the loads of a table with the given number of regions.
func (o *SimulatedLoop) CreateTable(id metasrv.TableID, regions int) {
	o.tables[id] = newTableLoadCounters(router.SequentialIndex(regions))
}

// DropTable stops recording a table. Its history is deleted at the end of the load window.
func (o *SimulatedLoop) DropTable(id metasrv.TableID) { delete(o.tables, id) }

// Add records the regions' rates for the period from begin to end, in Unix seconds. It reports
// whether the period completed a load window.
func (o *SimulatedLoop) Add(begin, end int64, rates func(metasrv.RegionID) heartbeat.Rates) (ended bool) {
	l := &o.loop
	o.sampled = o.sampled[:0]
	for _, id := range l.sampler.regions {
		o.sampled = append(o.sampled, heartbeat.RegionRates{Rates: rates(id), Reported: true})
	}
	l.sampler.add(o.sampled)
	if end/minute > begin/minute {
		l.recordMinute(end/minute*minute, nil, time.Minute)
	}
	seconds := float64(end - begin)
	o.elapsed += time.Duration(end-begin) * time.Second
	for id, t := range o.tables {
		for i := range t.regions {
			r, sum := rates(metasrv.NewRegionID(id, t.index.Number(i))), &t.regions[i]
			*sum = regionLoadCounter{rcus: sum.rcus + r.RCUs*seconds, wcus: sum.wcus + r.WCUs*seconds, reported: true}
		}
	}
	if end/load.Window == begin/load.Window {
		return false
	}
	for at := (begin/load.Window + 1) * load.Window; at <= end; at += load.Window {
		l.recordRegions(context.Background(), at, o.tables, o.elapsed)
		l.endWindow(at, nil, o.elapsed)
	}
	for id, t := range o.tables {
		clear(t.regions)
		t.origins = nil
		o.tables[id] = t
	}
	o.elapsed, l.sampler = 0, newRegionSampler(l.busiestRegions(maxBusyRegions))
	return true
}

// Split replaces a region by two new regions, and returns their ids.
func (o *SimulatedLoop) Split(id metasrv.RegionID) (lower, upper metasrv.RegionID) {
	t := o.tables[id.Table()]
	numbers := make([]uint32, t.index.Len())
	for i := range numbers {
		numbers[i] = t.index.Number(i)
	}
	i, next := slices.Index(numbers, id.Number()), slices.Max(numbers)+1
	t.index = router.NewRegionIndex(slices.Replace(numbers, i, i+1, next, next+1))
	t.regions = slices.Replace(t.regions, i, i+1, regionLoadCounter{}, regionLoadCounter{})
	for _, number := range []uint32{next, next + 1} {
		t.origins = append(t.origins, &peerpb.RegionOrigin{RegionNumber: number, SourceNumbers: []uint32{id.Number()}})
	}
	o.tables[id.Table()] = t
	return metasrv.NewRegionID(id.Table(), next), metasrv.NewRegionID(id.Table(), next+1)
}

// Regions returns the numbers of a table's regions, and the origins of the new ones.
func (o *SimulatedLoop) Regions(id metasrv.TableID) (router.RegionIndex, Origins) {
	return o.tables[id].index, o.tables[id].origins
}
