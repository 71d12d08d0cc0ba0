package history

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/load"
)

// A million regions on ten datanodes are recorded once in ten minutes. So a minute for each
// operation would be 0.1 cores.
func BenchmarkRecordAMillionRegions(b *testing.B) {
	const nodes, tables, regions = 10, 250, 4000
	c := clustertest.New(b)
	c.SequentialNumbers = true
	term := termtest.Begin(b, c, 1)
	for id := metasrv.NodeID(1); id <= nodes; id++ {
		c.Register(id)
	}
	for i := range tables {
		c.CreateTable(fmt.Sprint("t", i), regions, metasrv.NodeID(i%nodes+1))
	}
	for id := metasrv.NodeID(1); id <= nodes; id++ {
		c.Connect(id, term.Tracker, term.Dispatcher)
	}
	l, at := New(term, NewStore()), int64(load.Window)
	l.regionsCollectedAt = time.Time{} // the reports of the nodes count again and again
	before := heap()
	record := func() {
		served, registered, err := l.collectRegionLoads(b.Context(), c.View())
		if err != nil {
			b.Fatal(err)
		}
		l.recordRegions(b.Context(), at, served, load.Window*time.Second)
		l.endWindow(at, registered, load.Window*time.Second)
		l.sampler = newRegionSampler(l.busiestRegions(maxBusyRegions))
		at += load.Window
	}
	record()
	size := (float64(heap()) - float64(before)) / tables / regions
	for b.Loop() {
		record()
	}
	b.ReportMetric(size, "B/region")

	// A follower copies all regions once, and each minute has six samples.
	began, follower := time.Now(), NewStore()
	l.journal.compacted = l.journal.latest
	if err := follower.catchUp(b.Context(), (&link{leader: l.Store}).ask); err != nil || len(follower.tables) != tables {
		b.Errorf("%d tables were copied: %v", len(follower.tables), err)
	}
	b.ReportMetric(time.Since(began).Seconds(), "s/copy")
	began = time.Now()
	l.sampler.add(l.term.Tracker.SampleRegions(l.sampler.regions))
	b.ReportMetric(time.Since(began).Seconds()*1000, "ms/sample")
	if r := l.Table(metasrv.FirstTableID, time.Now()); !r.Known {
		b.Error("the first table has no report")
	}
}

// heap returns the size of all reachable objects.
func heap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
