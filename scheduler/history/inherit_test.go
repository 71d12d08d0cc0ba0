package history

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Region 0 is split into 3 and 4, and regions 1 and 2 are merged into 5, in the middle of a window.
func TestTargetsInheritHistories(t *testing.T) {
	l, follower := &Loop{Store: NewStore(), windowSeconds: load.Window}, NewStore()
	recordNumbered(t, l, 0, 1, 2) // 10, 20 and 30
	units := tableLoadCounters{
		index:   router.NewRegionIndex([]uint32{3, 4, 5}),
		regions: []regionLoadCounter{{wcus: 3.5, reported: true}, {wcus: 1.5, reported: true}, {wcus: 25, reported: true}},
		origins: Origins{{RegionNumber: 3, SourceNumbers: []uint32{0}}, {RegionNumber: 4, SourceNumbers: []uint32{0}}, {RegionNumber: 5, SourceNumbers: []uint32{1, 2}}},
	}
	check := func(what string, histories []*load.History, want ...float32) {
		for i, write := range want {
			if h := histories[i]; !near(h.Current(), load.Load{Write: write}, 0.05) || !near(h.Mean(), load.Load{Write: write}, 0.05) {
				t.Errorf("%s: region %d has %v now and %v on average, want %v", what, i+3, h.Current(), h.Mean(), write)
			}
		}
	}
	check("before the window ends", l.Snapshot().InheritedHistories(7, units.index, units.origins), 5, 5, 50)
	l.recordRegions(t.Context(), 2*load.Window, map[metasrv.TableID]tableLoadCounters{7: units}, time.Second)
	if err := follower.catchUp(t.Context(), (&link{leader: l.Store}).ask); err != nil {
		t.Fatal(err)
	}
	check("leader", l.Snapshot().Table(7), 7, 3, 50)
	check("follower", follower.Snapshot().Table(7), 7, 3, 50)
}
