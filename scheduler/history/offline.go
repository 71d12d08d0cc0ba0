package history

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Offline records the loads of regions as a Loop does, but gets them and the time from its caller.
// The simulator uses it.
type Offline struct {
	loop Loop
	// tables has what the regions have served in taken, since the last window.
	tables map[metasrv.TableID]tableUnits
	taken  time.Duration
}

// NewOffline returns a recorder for tables with some numbers of regions.
func NewOffline(into *Store, regions map[metasrv.TableID]int) *Offline {
	o := &Offline{loop: Loop{Store: into, length: load.Window}, tables: map[metasrv.TableID]tableUnits{}}
	for id, count := range regions {
		o.tables[id] = newTableUnits(router.SequentialIndex(count))
	}
	return o
}

// Add adds the rates of the regions between two times, in Unix seconds. It reports whether a window
// has ended.
func (o *Offline) Add(begin, end int64, rates func(metasrv.RegionID) heartbeat.Rates) (ended bool) {
	l := &o.loop
	sampled := make([]heartbeat.RegionRates, len(l.samples.regions))
	for i, id := range l.samples.regions {
		sampled[i] = heartbeat.RegionRates{Rates: rates(id), Reported: true}
	}
	l.samples.add(sampled)
	if end/minute > begin/minute {
		l.recordMinute(end/minute*minute, nil, time.Minute)
	}
	seconds := float64(end - begin)
	o.taken += time.Duration(end-begin) * time.Second
	for id, t := range o.tables {
		for i := range t.regions {
			r, sum := rates(metasrv.NewRegionID(id, t.index.Number(i))), &t.regions[i]
			*sum = served{rcus: sum.rcus + r.RCUs*seconds, wcus: sum.wcus + r.WCUs*seconds, reported: true}
		}
	}
	if end/load.Window == begin/load.Window {
		return false
	}
	for at := (begin/load.Window + 1) * load.Window; at <= end; at += load.Window {
		l.recordRegions(context.Background(), at, o.tables, o.taken)
		l.endWindow(at, nil, o.taken)
	}
	for _, t := range o.tables {
		clear(t.regions)
	}
	o.taken, l.samples = 0, newSamples(l.chooseBusiest(busiest))
	return true
}
