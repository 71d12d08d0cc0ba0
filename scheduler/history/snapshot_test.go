package history

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/load"
)

// The histories of a snapshot don't change while the loop records the next load.
func TestSnapshotsDoNotChange(t *testing.T) {
	l := New(termtest.Begin(t, clustertest.New(t), 1), NewStore())
	at := int64(load.Window)
	record := func(wcus uint64) {
		l.recordRegions(t.Context(), at, map[metasrv.TableID]tableLoadCounters{7: {index: router.SequentialIndex(1), regions: []regionLoadCounter{{wcus: float64(wcus), reported: true}}}}, time.Second)
		l.endWindow(at, nil, load.Window*time.Second)
		at += load.Window
	}
	if snapshot := l.Snapshot(); snapshot.HasHistorySince(time.Unix(at, 0)) || snapshot.Table(7) != nil {
		t.Error("a new loop has histories")
	} else {
		snapshot.Release()
	}
	record(100)
	first := l.Snapshot()
	if !first.HasHistorySince(time.Unix(at, 0)) {
		t.Error("the first load is not observed")
	}
	before := first.Table(7)[0]
	record(1000)
	second := l.Snapshot()
	if first.Table(7)[0] == before {
		t.Error("a table that is asked for again has the old history")
	}
	latest := second.Table(7)
	held := *latest[0]
	record(5000)
	if *latest[0] != held {
		t.Error("a snapshot history has changed")
	}
	first.Release()
	record(7000)
	if *latest[0] != held {
		t.Error("a snapshot history has changed after another reader returned its own")
	}
	second.Release()
	own := l.tables[7].histories[0]
	record(9000)
	if own != l.tables[7].histories[0] {
		t.Error("histories are copied that nobody reads")
	}
}
