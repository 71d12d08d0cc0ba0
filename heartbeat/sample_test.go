package heartbeat

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Rates are exact, however many reports there were since the last sample, and whether the counts
// were taken meanwhile.
func TestSampledRates(t *testing.T) {
	tracker := newTracker(t)
	at := time.Duration(0)
	stats := regionStats(3)
	regions := []metasrv.RegionID{metasrv.RegionID(stats[0].RegionId), metasrv.RegionID(stats[2].RegionId), 1 << 60}
	leader, follower := mustConnect(t, tracker, 1, 1), mustConnect(t, tracker, 2, 1)
	report := func(seconds uint64) {
		t.Helper()
		at += time.Duration(seconds) * time.Second
		for s, rcus := range map[*nodes.Stream]uint64{leader: 30, follower: 10} {
			req := &metasrvpb.HeartbeatRequest{FullReport: true, NodeStat: &metasrvpb.NodeStat{}, RegionStats: regionStats(3)}
			for _, r := range req.RegionStats {
				r.Rcus, r.Wcus = rcus*seconds, 5*seconds
			}
			mustObserve(t, tracker, at, s, req)
		}
	}
	want := func(when string, reported bool) {
		t.Helper()
		for i, r := range tracker.SampleRegions(regions) {
			want := RegionRates{}
			if reported && i < 2 {
				want = RegionRates{RCUs: 40, WCUs: 5, Reported: true}
			}
			if r != want {
				t.Errorf("%s, region %s has %+v, want %+v", when, regions[i], r, want)
			}
		}
	}
	report(1)
	want("at first", false)
	report(1)
	want("after a report", true)
	want("without another one", false)
	report(1)
	report(3)
	tracker.TakeRegionUnits(nil, 1, time.Time{})
	report(1)
	want("after the counts were taken", true)
	tracker.TakeRegionUnits(nil, 1, time.Time{})
	tracker.TakeRegionUnits(nil, 2, time.Time{})
	report(2)
	want("after they were taken again", true)
}
