package heartbeat

import (
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A replica gets a batch every 10 seconds for 10 minutes. Incremental reports omit it in between.
func TestRecentLoadOfBatches(t *testing.T) {
	for _, full := range []bool{true, false} {
		tracker := newTracker(t)
		s := mustConnect(t, tracker, 1, 1)
		for second := range 1000 {
			req := &metasrvpb.HeartbeatRequest{FullReport: full || second == 0, NodeStat: &metasrvpb.NodeStat{}, RegionStats: regionStats(1)}
			req.RegionStats[0].Rcus, req.RegionStats[0].Wcus = 0, 0
			if second%10 == 0 && second <= 600 {
				req.RegionStats[0].Wcus = 100
			} else if !full {
				req.RegionStats = nil
			}
			mustObserve(t, tracker, time.Duration(second)*time.Second, s, req)
			status := NodeStatus{loadTime: tracker.nodes.Get(1).Reports.Load.Now()}
			got := status.RecentLoad(&tracker.AppendRegions(nil, 1)[0]).Writes
			if steady := second >= 60 && second < 610; steady && (got < 9 || got > 12) || (got == 0) != (second > 960) {
				t.Fatalf("full reports %t: %.2f WCU/s after %d s, want 10, and 0 after 6 idle minutes", full, got, second)
			}
		}
	}
}
