package history

import (
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Regions 0 and 1 had the loads 12 and 60. Each region of a route is its number and its sources.
func TestTargetsInheritHeat(t *testing.T) {
	for name, tc := range map[string]struct {
		route    [][]uint32
		replaced []uint32
		want     []float32
	}{
		"split":                 {[][]uint32{{2, 0}, {3, 0}, {1}}, []uint32{0}, []float32{6, 6, 60}},
		"merge":                 {[][]uint32{{2, 0, 1}}, []uint32{0, 1}, []float32{72}},
		"more hash partitions":  {[][]uint32{{2, 0}, {3, 1}, {4, 0}, {5, 1}}, []uint32{0, 1}, []float32{6, 30, 6, 30}},
		"a half is split again": {[][]uint32{{6, 2}, {7, 2}, {3, 0}, {4, 1}, {5, 1}}, []uint32{0, 1}, []float32{4, 4, 4, 30, 30}},
		"split and merge":       {[][]uint32{{4, 2, 3}, {1}}, []uint32{0}, []float32{12, 60}},
	} {
		s, route, now := NewStore(), &storagepb.RouteRecord{}, time.Unix(1000*hour+minute, 0)
		for number, writes := range []float32{12, 60} {
			b := &busyRegionHistory{}
			b.addMinute(1000*hour, steadyCell(writes))
			s.busyRegions[metasrv.NewRegionID(7, uint32(number))] = b
		}
		for _, numbers := range tc.route {
			lineage := &metasrvpb.Lineage{}
			for _, source := range numbers[1:] {
				lineage.Sources = append(lineage.Sources, &metasrvpb.SourceRegion{RegionId: uint64(metasrv.NewRegionID(7, source))})
			}
			route.Regions = append(route.Regions, &storagepb.RegionRecord{RegionId: uint64(metasrv.NewRegionID(7, numbers[0])), Lineage: lineage})
		}
		check := func(when string) {
			for _, hours := range []int{1, 24} {
				var got []float32
				for _, row := range s.RouteHeat(7, route, NewHeatAxis(now, hours, func(l load.Load) float32 { return l.Write })) {
					if got = append(got, row[len(row)-1]); row[0] != UnknownHeat {
						t.Errorf("%s, %s: an unknown time has the load %g", name, when, row[0])
					}
				}
				if !slices.Equal(got, tc.want) {
					t.Errorf("%s, %s: the map of %d hours has %v, want %v", name, when, hours, got, tc.want)
				}
			}
		}
		check("before the record")
		replaced := &peerpb.ReplacedRegions{TableId: 7, Origins: s.busyOrigins(7, route, tc.replaced)}
		s.apply(&peerpb.LoadRecord{Number: 1, End: now.Unix(), Part: &peerpb.LoadRecord_Replaced{Replaced: replaced}})
		check("after the record")
		if got := s.BusyRegionIDs(); len(got) != len(tc.route) {
			t.Errorf("%s: the regions %v have a history", name, got)
		}
		if l, known := s.Snapshot().SustainedLoad(metasrv.RegionID(route.Regions[0].RegionId), now, now); known {
			t.Errorf("%s: the scheduler takes the estimate %v for a measurement", name, l)
		}
	}
}

func TestMinuteOfASplitIsAnEstimate(t *testing.T) {
	source, target := metasrv.NewRegionID(7, 0), metasrv.NewRegionID(7, 1)
	l := &Loop{Store: NewStore(), sampler: newRegionSampler([]metasrv.RegionID{source})}
	sample := []heartbeat.RegionRates{{WCUs: 100, Reported: true}}
	l.sampler.add(sample)
	l.sampler.replace([]share{{source, target, 0.5}})
	for i, want := range []float32{0, 100} {
		now := time.Unix(1000*hour+int64(i)*minute, 0)
		l.sampler.add(sample)
		l.recordMinute(now.Unix(), nil, time.Minute)
		if got, known := l.Snapshot().SustainedLoad(target, now, now); got.Write != want || known != (want > 0) {
			t.Errorf("minute %d: the sustained load is %v (known: %t), want %g", i, got, known, want)
		}
	}
}
