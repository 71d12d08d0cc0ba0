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
	// spikeLevel is the recent utilisation above which a node can't wait for the history.
	spikeLevel = 0.95
	// spikeWindows is the number of windows after which the histories show most of a new load.
	spikeWindows = 6
	// The busiest watchedRegions of the hottest watchedNodes are watched.
	watchedNodes, watchedRegions = 10, 200
)

// raiseSpikes lets a plan expect a load that is higher than the history says. A history follows a
// new load within 40 minutes, which is too late for a node that is nearly fully used. This is only
// for the regions of nodes with a load spike lately, and for those that may have left them. The
// load must have lasted since then, so later peaks move nothing. Plans allow for the peaks of the
// past, so those only count while they overload a node.
func (b *balancer) raiseSpikes(m *moment, c *cluster, past history.Lent) {
	earliest, spiked := m.now.Add(-spikeWindows*b.window).Unix(), make([]int64, len(c.Nodes))
	overloaded := make([]bool, len(c.Nodes))
	for i, n := range m.nodes {
		p := b.presence[metasrv.NodeID(n.ID)]
		spiked[i], overloaded[i] = unix(p.spiked), m.now.Sub(p.overloaded) < b.window/10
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
		if last <= earliest || !r.History.Begun() {
			continue
		}
		if sustained, known := past.Sustained(c.regionID(i), time.Unix(last, 0).Add(-b.window/5), m.now); known && (urgent || r.History.Exceeds(sustained)) {
			raised := *r.History
			raised.Raise(sustained)
			r.History = &raised
		}
	}
}

// watchHotNodes has the minutes of the busiest regions of hot nodes recorded. In a large cluster,
// a region that was idle until now has none.
func (l *Loop) watchHotNodes(m *moment) {
	hot := slices.DeleteFunc(slices.Clone(m.nodes), func(n balance.Node) bool { return !n.Hot() })
	if len(hot) == 0 || m.now.Sub(l.watched) < watchPeriod {
		return
	}
	l.watched = m.now
	slices.SortFunc(hot, func(a, b balance.Node) int { return cmp.Compare(b.Recent, a.Recent) })
	var regions []metasrv.RegionID
	var reports []heartbeat.RegionReport
	for _, n := range hot[:min(len(hot), watchedNodes)] {
		reports = l.Tracker.AppendRegions(reports[:0], metasrv.NodeID(n.ID))
		slices.SortFunc(reports, func(a, b heartbeat.RegionReport) int {
			return cmp.Compare(m.Load(float32(b.RCUs), float32(b.WCUs)), m.Load(float32(a.RCUs), float32(a.WCUs)))
		})
		for _, r := range reports[:min(len(reports), watchedRegions)] {
			regions = append(regions, r.Region)
		}
	}
	l.history.Watch(regions)
}
