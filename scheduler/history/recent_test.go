package history

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Before the first window ends, no region is among the busiest ones. Only Watch has the recent load
// of a region recorded then.
func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		table := c.CreateTable("t", 4, 1, 2)
		watch := func(number uint32) { c.loop.Watch([]metasrv.RegionID{clustertest.RegionID(table, number)}) }
		want := func(l load.Load, numbers ...uint32) {
			t.Helper()
			snapshot := c.loop.Snapshot()
			defer snapshot.Release()
			for number := range uint32(4) {
				got, known := snapshot.SustainedLoad(clustertest.RegionID(table, number), time.Now(), time.Now())
				if known != slices.Contains(numbers, number) || known && !near(got, l, 0.05) {
					t.Errorf("at %s, region %d has the load %v (%t), want %v for the regions %v", time.Now().Format(time.TimeOnly), number, got, known, l, numbers)
				}
			}
		}
		c.pass(2 * time.Minute)
		want(load.Load{})

		watch(0) // the next call replaces this one
		watch(2)
		c.pass(2 * time.Minute)
		want(steady(time.Now()), 2)

		higher := load.Load{Write: 50, Read: 80}
		c.load = func(time.Time) load.Load { return higher }
		watch(1)
		c.pass(4 * time.Minute)
		want(higher, 1, 2)
	})
}

// The samples of the current minute stay with their regions when other regions are watched too.
func TestWatchKeepsSamples(t *testing.T) {
	l := &Loop{sampler: newRegionSampler([]metasrv.RegionID{5, 7})}
	l.sampler.sums[0].count, l.sampler.sums[1].count = 1, 2
	l.Watch([]metasrv.RegionID{7, 6, 3})
	l.applyWatchRequest()
	if s := l.sampler; !slices.Equal(s.regions, []metasrv.RegionID{3, 5, 6, 7}) || s.sums[0].count != 0 || s.sums[1].count != 1 || s.sums[3].count != 2 {
		t.Errorf("the samples are %+v", s)
	}
}

// The minutes of a busy region have no gap at the end of a window.
func TestLoadRangeIsCompleteOnlyWhileRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, steady)
		id := clustertest.RegionID(c.CreateTable("t", 1, 1, 2), 0)
		c.pass(38 * time.Minute)
		snapshot := c.loop.Snapshot()
		defer snapshot.Release()
		for period, want := range map[time.Duration]bool{15 * time.Minute: true, 45 * time.Minute: false} {
			if r := snapshot.LoadRange(id, time.Now().Add(-period), time.Now()); !r.Known || r.Complete != want {
				t.Errorf("the range of %s is %+v", period, r)
			}
		}
	})
}
