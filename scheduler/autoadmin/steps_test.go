package autoadmin

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/history"
)

// The minutes of a region are recorded from the end of its first window on. Its load jumps then.
func TestJumpCountsOnlyAfterFifteenRecordedMinutes(t *testing.T) {
	const table, begin = metasrv.FirstTableID, 1000 * 3600
	for minutes, wantStep := range map[int64]bool{3: false, 13: false, 15: true} {
		store := history.NewStore()
		recorder := history.NewSimulatedLoop(store, map[metasrv.TableID]int{table: 1})
		recorder.Add(begin-600, begin, func(metasrv.RegionID) heartbeat.Rates { return heartbeat.Rates{WCUs: 10} })
		now := time.Unix(begin+60*minutes, 0)
		for at := int64(begin); at < now.Unix(); at += 60 {
			recorder.Add(at, at+60, func(metasrv.RegionID) heartbeat.Rates { return heartbeat.Rates{WCUs: 512} })
		}
		snapshot := store.Snapshot()
		c := newClusterModel([]balance.Node{{Live: true, Capacity: 1000}}, nil)
		c.addTable(table, router.SequentialIndex(1), nil, nil, snapshot)[0].Replicas = []int{0}
		b := newBalancer(10*time.Minute, now)
		b.addLatestLoads(&roundState{now: now}, c, snapshot)
		if got := c.Regions[0].History.Current().Write; (got == 512) != wantStep || c.Nodes[0].Unsettled == wantStep {
			t.Errorf("after %d minutes, the load is %g, and the node is unsettled: %t", minutes, got, c.Nodes[0].Unsettled)
		}
		snapshot.Release()
	}
}
