package heartbeat

import (
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

// unitsAt returns the units of the region at a position of table 1024.
func unitsAt(units []RegionUnits, position int) RegionUnits {
	return units[slices.IndexFunc(units, func(u RegionUnits) bool { return u.Region == regionAt(1024, position) })]
}

// Each capacity unit is counted once, however often a node reports, and also if a report lists only
// some of the replicas.
func TestUnitsAreTakenOnce(t *testing.T) {
	tracker := newTracker(t)
	s := mustConnect(t, tracker, 1, 1)
	report := func(after time.Duration, full bool, rcus ...uint64) {
		t.Helper()
		req := &metasrvpb.HeartbeatRequest{FullReport: full, NodeStat: &metasrvpb.NodeStat{}, RegionStats: regionStats(len(rcus))}
		for i, r := range req.RegionStats {
			r.Rcus, r.Wcus = rcus[i], 1
			req.NodeStat.Rcus += rcus[i]
			req.NodeStat.Wcus++
		}
		mustObserve(t, tracker, after, s, req)
	}
	want := func(when string, since time.Duration, node uint64, peak float64, regions ...uint32) {
		t.Helper()
		served := NodeUnits{}
		for _, n := range tracker.TakeNodeUnits() {
			served = n
		}
		if served.RCUs != node || served.Peak.RCUs != peak {
			t.Errorf("%s, the node has served %+v, want %d RCUs with a peak of %g", when, served, node, peak)
		}
		units := tracker.TakeRegionUnits(nil, 1, start.Add(since))
		if len(units) != len(regions) {
			t.Fatalf("%s, regions have served %+v, want %v", when, units, regions)
		}
		for i := range regions {
			if u := unitsAt(units, i); u.RCUs != regions[i] {
				t.Errorf("%s, region %s has served %d RCUs, want %d", when, u.Region, u.RCUs, regions[i])
			}
		}
	}
	report(1*time.Second, true, 100, 100, 100)
	want("after the first report", 0, 0, 0, 0, 0, 0)
	report(2*time.Second, false, 5)
	report(3*time.Second, true, 7, 1, 0)
	want("after two more", time.Second, 13, 8, 12, 1, 0)
	want("without another one", 3*time.Second, 0, 0)
	report(4*time.Second, false)
	want("after an idle second", 3*time.Second, 0, 0, 0, 0, 0)
	for second := range time.Duration(100) {
		report((5+second)*time.Second, false, reports.MaxUnitsPerSecond)
	}
	if u := unitsAt(tracker.TakeRegionUnits(nil, 1, start), 0); u.RCUs != 1<<32-1 {
		t.Errorf("the count wraps: %d", u.RCUs)
	}
}

// The CPU time of queries counts as reads if it is the larger part of what the node can serve.
func TestComputeUnitsCountAsReads(t *testing.T) {
	for name, c := range map[string]struct {
		capacity   *metasrvpb.Capacity
		rcus, ccus uint64
		want       uint32
	}{
		"an early node":            {nil, 100, 0, 100},
		"no capacity is known":     {nil, 100, 150, 150},
		"much data":                {&metasrvpb.Capacity{RcusPerSecond: 8000, CcusPerSecond: 2000}, 100, 20, 100},
		"much computing":           {&metasrvpb.Capacity{RcusPerSecond: 8000, CcusPerSecond: 2000}, 100, 30, 120},
		"a capacity in cores":      {&metasrvpb.Capacity{RcusPerSecond: 8000, CpuCores: 4}, 100, 60, 120},
		"more than can be counted": {&metasrvpb.Capacity{RcusPerSecond: 1 << 40, CcusPerSecond: 100}, 0, 100, 1<<32 - 1},
	} {
		t.Run(name, func(t *testing.T) {
			tracker := newTracker(t)
			s := mustConnect(t, tracker, 1, 1)
			for second := range 3 {
				req := &metasrvpb.HeartbeatRequest{
					FullReport: true, RegionStats: regionStats(1), NodeStat: &metasrvpb.NodeStat{Rcus: c.rcus, Ccus: c.ccus},
				}
				req.RegionStats[0].Rcus, req.RegionStats[0].Ccus = c.rcus, c.ccus
				if second == 0 {
					req.Node = &metasrvpb.NodeInfo{Capacity: c.capacity}
				}
				mustObserve(t, tracker, time.Duration(second)*time.Second, s, req)
				if second == 1 {
					tracker.TakeNodeUnits()
					tracker.TakeRegionUnits(nil, 1, start)
				}
			}
			nodes, regions := tracker.TakeNodeUnits(), tracker.TakeRegionUnits(nil, 1, start)
			if nodes[0].RCUs != uint64(c.want) || nodes[0].Peak.RCUs != float64(c.want) {
				t.Errorf("the node has served %+v, want %d RCUs", nodes[0], c.want)
			}
			if regions[0].RCUs != c.want {
				t.Errorf("the region has served %+v, want %d RCUs", regions[0], c.want)
			}
		})
	}
}

// Only the first heartbeat of a stream has the capacity. After a change of the metasrv leader, that
// heartbeat has a digest and no replicas.
func TestCapacityIsKnownAfterLeaderChange(t *testing.T) {
	tracker := newTracker(t)
	s := mustConnect(t, tracker, 1, 1)
	capacity := &metasrvpb.Capacity{RcusPerSecond: 8000, CcusPerSecond: 2000}
	mustObserve(t, tracker, 0, s, &metasrvpb.HeartbeatRequest{Node: &metasrvpb.NodeInfo{Capacity: capacity}, Digest: new(uint64(7))})
	for second := range 2 {
		tracker.TakeNodeUnits()
		mustObserve(t, tracker, time.Duration(second+1)*time.Second, s, &metasrvpb.HeartbeatRequest{
			FullReport: true, RegionStats: regionStats(1), NodeStat: &metasrvpb.NodeStat{Ccus: 30},
		})
	}
	if served := tracker.TakeNodeUnits(); served[0].RCUs != 120 {
		t.Errorf("the node has served %+v, want 120 RCUs", served[0])
	}
}

// Placement compares the current reads of a node with its forecast, so both must be weighted.
func TestStatusHasTheReadLoad(t *testing.T) {
	n := memory.New(NewApplier())
	if _, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(1), Info: info(1)}); err != nil {
		t.Fatal(err)
	}
	tracker := newTracker(t)
	s := mustConnect(t, tracker, 1, 1)
	for second := range 3 {
		mustObserve(t, tracker, time.Duration(second)*time.Second, s, &metasrvpb.HeartbeatRequest{
			Node:     &metasrvpb.NodeInfo{Capacity: &metasrvpb.Capacity{RcusPerSecond: 8000, CcusPerSecond: 2000}},
			NodeStat: &metasrvpb.NodeStat{Rcus: 100, Ccus: 30}, FullReport: true,
		})
	}
	status, err := tracker.Node(n.View(), 1, start.Add(2*time.Second))
	if err != nil || status.ReadLoad != 120 || status.Rates.RCUs != 100 {
		t.Errorf("a read load of %g and %+v, want 120 and 100 RCU/s: %v", status.ReadLoad, status.Rates, err)
	}
}
