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

// Lent histories stay as they were, while the loop records the next load.
func TestLentHistoriesDoNotChange(t *testing.T) {
	l := New(termtest.Begin(t, clustertest.New(t), 1), NewStore())
	at := int64(load.Window)
	record := func(wcus uint64) {
		l.recordRegions(t.Context(), at, map[metasrv.TableID]tableUnits{7: {router.SequentialIndex(1), []served{{wcus: float64(wcus), reported: true}}}}, time.Second)
		l.endWindow(at, nil, load.Window*time.Second)
		at += load.Window
	}
	if lent := l.Lend(); lent.Observed(time.Unix(at, 0)) || lent.Table(7) != nil {
		t.Error("a new loop has histories")
	} else {
		lent.Return()
	}
	record(100)
	first := l.Lend()
	if !first.Observed(time.Unix(at, 0)) {
		t.Error("the first load is not observed")
	}
	before := first.Table(7)[0]
	record(1000)
	second := l.Lend()
	if first.Table(7)[0] == before {
		t.Error("a table that is asked for again has the old history")
	}
	latest := second.Table(7)
	held := *latest[0]
	record(5000)
	if *latest[0] != held {
		t.Error("a lent history has changed")
	}
	first.Return()
	record(7000)
	if *latest[0] != held {
		t.Error("a lent history has changed after another reader returned its own")
	}
	second.Return()
	own := l.tables[7].histories[0]
	record(9000)
	if own != l.tables[7].histories[0] {
		t.Error("histories are copied that nobody reads")
	}
}
