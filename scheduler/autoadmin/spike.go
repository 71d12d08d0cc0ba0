package autoadmin

import (
	"cmp"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/history"
)

const (
	// spikeUtilisation is the recent utilisation above which a node has a load spike.
	spikeUtilisation = 0.95
	// spikeLookbackWindows is how many load windows (10-minute intervals) pass before the smoothed
	// load history reflects most of a sudden increase.
	spikeLookbackWindows = 6
	// Per-minute loads are recorded for up to maxWatchedRegions regions on each of the
	// maxWatchedNodes hottest nodes.
	maxWatchedNodes, maxWatchedRegions = 10, 200
)

// raiseSpikeForecasts raises the forecasts of spiking regions to their recent sustained load. A
// load history takes 40 minutes to adapt, which is too slow for a saturated node.
//
// A region qualifies if it recently moved or one of its nodes spiked, and its load has stayed high
// since. Load within the region's usual peaks is ignored unless a node is overloaded.
func (b *balancer) raiseSpikeForecasts(m *roundState, c *clusterModel, loadHistory history.Snapshot) {
	earliest, spiked := m.now.Add(-spikeLookbackWindows*b.window).Unix(), make([]int64, len(c.Nodes))
	overloaded := make([]bool, len(c.Nodes))
	for i, n := range m.nodes {
		p := b.availability[metasrv.NodeID(n.ID)]
		spiked[i], overloaded[i] = unixSeconds(p.spikedAt), m.now.Sub(p.overloadedAt) < b.window/10
	}
	if len(spiked) == 0 || slices.Max(spiked) <= earliest {
		return
	}
	for i := range c.Regions {
		r := &c.Regions[i]
		last, urgent := r.Led, false
		for _, n := range r.Replicas {
			last, urgent = max(last, spiked[n]), urgent || overloaded[n]
		}
		if last <= earliest || !r.History.HasObservations() {
			continue
		}
		if sustained, known := loadHistory.SustainedLoad(c.regionID(i), time.Unix(last, 0).Add(-b.window/5), m.now); known && (urgent || r.History.IsNewPeak(sustained)) {
			raised := *r.History
			raised.RaiseCurrentLoad(sustained)
			r.History = &raised
		}
	}
}

// watchHotNodes enables per-minute load recording for the busiest regions of hot nodes. By default
// only the cluster's busiest regions are recorded per minute, which misses regions that were idle
// before a spike.
func (l *Loop) watchHotNodes(m *roundState) {
	hot := slices.DeleteFunc(slices.Clone(m.nodes), func(n balance.Node) bool { return !n.Hot() })
	if len(hot) == 0 || m.now.Sub(l.hotRegionsScannedAt) < hotRegionScanPeriod {
		return
	}
	l.hotRegionsScannedAt = m.now
	slices.SortFunc(hot, func(a, b balance.Node) int { return cmp.Compare(b.Recent, a.Recent) })
	var regions []metasrv.RegionID
	var reports []heartbeat.RegionReport
	for _, n := range hot[:min(len(hot), maxWatchedNodes)] {
		reports = l.Tracker.AppendRegions(reports[:0], metasrv.NodeID(n.ID))
		slices.SortFunc(reports, func(a, b heartbeat.RegionReport) int {
			return cmp.Compare(m.Load(float32(b.RCUs), float32(b.WCUs)), m.Load(float32(a.RCUs), float32(a.WCUs)))
		})
		for _, r := range reports[:min(len(reports), maxWatchedRegions)] {
			regions = append(regions, r.Region)
		}
	}
	l.history.Watch(regions)
}
