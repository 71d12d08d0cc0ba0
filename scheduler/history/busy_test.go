package history

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/load"
)

func steadyCell(write float32) loadCell {
	return loadCell{load.Pack(load.Load{Write: write}), load.Pack(load.Load{Write: 2 * write})}
}

// A region has the last 60 minutes and 168 hours. Times in which it was silent are missing.
func TestIntervalsOfARegion(t *testing.T) {
	b := &busyRegionHistory{}
	const minutes = 8 * 24 * 60
	for i := range int64(minutes) {
		c := steadyCell(float32(i % 60))
		if i >= minutes-10 && i < minutes-5 {
			c = unknownCell
		}
		b.addMinute(i*minute, c)
	}
	last, hours := cellsToIntervals(b.Minutes[:], b.LastMinute, minute), cellsToIntervals(b.Hours[:], b.LastMinute, hour)
	if len(last) != 55 || last[0].Start != (minutes-60)*minute || last[54].Mean.Write != 59 || last[54].Peak.Write != 118 {
		t.Errorf("%d minutes are known: %+v", len(last), last)
	}
	if len(hours) != 7*24 || hours[0].Start != 24*hour || !near(hours[0].Mean, load.Load{Write: 29.5}, 0.001) || hours[0].Peak.Write != 118 {
		t.Errorf("%d hours are known: %+v", len(hours), hours)
	}
}

// If the clock is set back, what was recorded for the future is forgotten, and nothing else.
func TestClockIsSetBack(t *testing.T) {
	b, n := &busyRegionHistory{}, &nodeHistory{}
	for _, i := range []int64{1000, 1001, 1002, 1003, 1001} {
		b.addMinute(i*minute, steadyCell(float32(i)))
		n.addMinute(Interval{Start: i * minute})
	}
	for _, got := range [][]Interval{cellsToIntervals(b.Minutes[:], b.LastMinute, minute), n.minutes} {
		if len(got) != 2 || got[0].Start != 1000*minute || got[1].Start != 1001*minute {
			t.Errorf("the minutes are %+v", got)
		}
	}
}

// The choice of the busiest regions changes only for a region that is clearly busier.
func TestTheBusiestRegionsAreAStableChoice(t *testing.T) {
	s := NewStore()
	set := func(loads ...float32) []metasrv.RegionID {
		t.Helper()
		histories := make([]*load.History, len(loads))
		for i, l := range loads {
			histories[i] = &load.History{}
			histories[i].Observe(load.Window, load.Load{Write: l})
		}
		s.tables[1024] = &tableHistory{index: router.SequentialIndex(len(loads)), histories: histories, samples: make([]uint8, len(loads))}
		chosen := s.busiestRegions(2)
		clear(s.busyRegions)
		for _, id := range chosen {
			s.busyRegions[id] = &busyRegionHistory{}
		}
		slices.Sort(chosen)
		return chosen
	}
	for _, test := range []struct{ loads, want []float32 }{
		{[]float32{5, 9, 1, 8, 0}, []float32{1, 3}},
		{[]float32{9, 9, 1, 8, 0}, []float32{1, 3}},
		{[]float32{11, 9, 1, 8, 12}, []float32{1, 4}},
		{[]float32{0, 0, 0, 0, 0}, []float32{1, 4}},
	} {
		var got []float32
		for _, id := range set(test.loads...) {
			got = append(got, float32(id.Number()))
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("with the loads %v, the regions %v are chosen, want %v", test.loads, got, test.want)
		}
	}
}

// The minutes of a region have its peaks.
func TestMinutesOfARegion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(at time.Time) load.Load {
			if at.Second() < 20 {
				return load.Load{Write: 90, Read: 30}
			}
			return load.Load{}
		})
		id := c.CreateTable("t", 1, 1, 2)
		c.pass(25 * time.Minute)
		r := c.loop.Region(clustertest.RegionID(id, 0), time.Now())
		if len(r.Minutes) < 13 || len(r.Hours) != 1 {
			t.Fatalf("%d minutes and %d hours are known", len(r.Minutes), len(r.Hours))
		}
		for _, i := range append(r.Minutes[1:], r.Hours...) {
			if !near(i.Mean, load.Load{Write: 30, Read: 10}, 0.1) || !near(i.Peak, load.Load{Write: 90, Read: 30}, 0.01) {
				t.Errorf("at %d the load was %+v", i.Start, i)
			}
		}
	})
}

func TestSpans(t *testing.T) {
	interval := func(start int64, write float32) Interval {
		return Interval{Start: start, Mean: load.Load{Write: write}, Peak: load.Load{Write: 10 * write}}
	}
	r := Report{
		Minutes: []Interval{interval(3*hour+30*minute, 6), interval(3*hour+31*minute, 8)},
		Hours:   []Interval{interval(2*hour, 2), interval(3*hour, 4)},
		Samples: []load.Sample{{Start: hour, Load: load.Load{Write: 1}}, {Start: 3 * hour, Load: load.Load{Write: 100}}},
	}
	for _, test := range []struct {
		begin, end, resolution int64
		starts, lengths        []int64
		writes                 []float32
	}{
		{0, 4 * hour, 0, []int64{hour, 2 * hour, 3 * hour, 12600, 12660}, []int64{600, hour, 1800, 60, 60}, []float32{1, 2, 4, 6, 8}},
		{3*hour + 1, 3*hour + 31*minute, 0, []int64{3 * hour, 12600}, []int64{1800, 60}, []float32{4, 6}},
		{0, 4 * hour, 600, []int64{hour, 2 * hour, 3 * hour, 12600}, []int64{600, hour, 1800, 600}, []float32{1, 2, 4, 7}},
		{2 * hour, 4 * hour, 2 * hour, []int64{2 * hour}, []int64{2 * hour}, []float32{(2*3600 + 4*1800 + 14*60) / 5520.0}},
	} {
		spans := r.Spans(test.begin, test.end, test.resolution)
		if len(spans) != len(test.starts) {
			t.Fatalf("%d to %d by %d: %+v", test.begin, test.end, test.resolution, spans)
		}
		for i, s := range spans {
			if s.Start != test.starts[i] || s.Length != test.lengths[i] || !near(s.Mean, load.Load{Write: test.writes[i]}, 0.001) {
				t.Errorf("%d to %d by %d: span %d is %+v, want %d s from %d with %g", test.begin, test.end, test.resolution, i, s, test.lengths[i], test.starts[i], test.writes[i])
			}
		}
	}
}
