package client

import (
	"errors"
	"runtime"
	"sync"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestUnitsAreRoundedUp(t *testing.T) {
	for _, c := range []struct {
		bytes      int
		rcus, wcus uint64
	}{
		{0, 1, 1}, {1, 1, 1}, {1 << 10, 1, 1}, {1<<10 + 1, 1, 2}, {4 << 10, 1, 4}, {4<<10 + 1, 2, 5}, {1 << 20, 256, 1024},
	} {
		var counter UnitCounter
		r := counter.Replica(1, 2)
		r.Read(c.bytes)
		r.Wrote(c.bytes)
		want := capacityUnits{rcus: c.rcus, wcus: c.wcus}
		if got := counter.drainCounts(); got.node != want || got.regions[replicaKey{1, 2}] != want {
			t.Errorf("%d bytes are %+v, want %+v", c.bytes, got, want)
		}
		if got := counter.drainCounts(); len(got.regions) != 0 {
			t.Errorf("%d bytes are counted again: %+v", c.bytes, got)
		}
	}
}

// Each unit is in one report, also if it is counted while a report is made.
func TestUnitsAreCountedOnce(t *testing.T) {
	const clients, each = 8, 2000
	var (
		counter UnitCounter
		work    sync.WaitGroup
		total   usageCounts
	)
	shared := counter.Replica(1, 1)
	for i := range clients {
		work.Go(func() {
			own := counter.Replica(2, 1)
			for range each {
				shared.Wrote(1)
				own.Read(1)
				shared.BeginQuery()
				shared.EndQuery(computeUnitCPUTime / 2)
				if i == 0 {
					runtime.Gosched()
				}
			}
		})
	}
	done := make(chan struct{})
	go func() {
		work.Wait()
		close(done)
	}()
	for running := true; running; {
		select {
		case <-done:
			running = false
		default:
		}
		units := counter.drainCounts()
		units.node.queries = 0
		total.add(units)
	}
	const all = clients * each
	if want := (capacityUnits{rcus: all, wcus: all, ccus: all / 2}); total.node != want {
		t.Errorf("counted %+v, want %+v", total.node, want)
	}
	if got := total.regions[replicaKey{2, 1}]; got.rcus != all {
		t.Errorf("several counters of a replica counted %+v, want %d RCUs", got, all)
	}
}

// The CPU time of a long query is reported while it runs, and the whole of it in the end.
func TestQueryMeasuresCPUTime(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var counter UnitCounter
	clock, failure := newThreadCPUClock(), errors.New("failed")
	work := func(cpu time.Duration) {
		for end := clock.now() + cpu; clock.now() < end; {
		}
	}
	began := clock.now()
	var during capacityUnits
	err := counter.Replica(1, 1).Query(func() error {
		work(20 * time.Millisecond)
		taken := make(chan usageCounts)
		go func() { taken <- counter.drainCounts() }()
		during = (<-taken).node
		work(20 * time.Millisecond)
		return failure
	})
	maxCCUs := uint64((clock.now() - began) / computeUnitCPUTime)
	if !errors.Is(err, failure) {
		t.Errorf("the query returned %v", err)
	}
	if during.queries != 1 || during.ccus < 20 || during.ccus > maxCCUs-20 {
		t.Errorf("during the query %+v were reported, want 1 query and 20 CCUs", during)
	}
	after := counter.drainCounts().node
	if sum := during.ccus + after.ccus; after.queries != 0 || sum < 40 || sum > maxCCUs {
		t.Errorf("after the query %+v were reported, want no query and 40 to %d CCUs in all", after, maxCCUs)
	}
}

// A query counts as in progress in each report until it ends.
func TestQueriesInProgress(t *testing.T) {
	var counter UnitCounter
	r := counter.Replica(1, 1)
	r.BeginQuery()
	r.BeginQuery()
	for _, want := range []uint32{2, 2} {
		if got := counter.drainCounts().node.queries; got != want {
			t.Errorf("%d queries are in progress, want %d", got, want)
		}
	}
	r.EndQuery(0)
	if got := counter.drainCounts().node.queries; got != 1 {
		t.Errorf("%d queries are in progress after one of two has ended", got)
	}
	r.EndQuery(0)
	if got := counter.drainCounts(); got.node.queries != 0 || len(got.regions) != 0 {
		t.Errorf("after all queries have ended, %+v is reported", got)
	}
}

// Heartbeats have the units of a UnitCounter in addition to those of the reports, each once.
func TestHeartbeatsReportUnits(t *testing.T) {
	var l reportAckTracker
	l.reset(1)
	l.units = &UnitCounter{}
	r := l.units.Replica(7, 1)
	r.BeginQuery()
	report := HeartbeatReport{
		NodeStat: &metasrvpb.NodeStat{Wcus: 1}, RegionStats: []*metasrvpb.RegionStat{{RegionId: 7, ReplicaId: 1, Wcus: 1}},
	}
	var d deltaEncoder
	beat := func(now, wcus uint64) {
		t.Helper()
		request := &metasrvpb.HeartbeatRequest{Sequence: now}
		d.fillReplicas(request, report.RegionStats, l.fillNodeStat(request, report, now), false)
		l.recordSent(request)
		node, region := request.GetNodeStat(), request.GetRegionStats()[0]
		if node.GetWcus() != wcus || region.GetWcus() != wcus || node.GetQueries() != 1 || region.GetQueries() != 1 {
			t.Errorf("at %d, the heartbeat has %v and %v, want %d WCUs and 1 query", now, node, region, wcus)
		}
	}
	r.Wrote(5 << 10)
	beat(2, 6)
	beat(3, 1)
	r.Wrote(1)
	beat(4, 2)
	l.requeueInFlight() // all three are lost, and are reported again
	beat(5, 6+1+2+1)
}

func BenchmarkReplicaCounter(b *testing.B) {
	var counter UnitCounter
	r := counter.Replica(1, 1)
	b.Run("Wrote", func(b *testing.B) {
		for b.Loop() {
			r.Wrote(1000)
		}
	})
	b.Run("Wrote in parallel", func(b *testing.B) {
		b.RunParallel(func(pb *testing.PB) {
			for pb.Next() {
				r.Wrote(1000)
			}
		})
	})
	b.Run("BeginQuery and EndQuery", func(b *testing.B) {
		for b.Loop() {
			r.BeginQuery()
			r.EndQuery(1000)
		}
	})
	b.Run("Query", func(b *testing.B) {
		for b.Loop() {
			if err := r.Query(func() error { return nil }); err != nil {
				b.Fatal(err)
			}
		}
	})
}
