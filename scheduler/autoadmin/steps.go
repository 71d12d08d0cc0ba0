package autoadmin

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/history"
)

const (
	// A jump of a region's load is a third of a large swing, and a mere trace is a thirtieth.
	jumpsPerLargeSwing, tracesPerLargeSwing = 3, 30
	// A load has all but ended if it has fallen by the factor endedLoadRatio.
	endedLoadRatio = 5
	// notableRise is the rise of a node's utilisation that a new region may have caused.
	notableRise = 0.05
	// maxUnsettledWindows is the number of load windows for which a node can be unsettled in a row.
	maxUnsettledWindows = 6
)

// addLatestLoads adds the loads of the last minutes to the busiest regions. A history takes 40
// minutes to follow a step. Meanwhile a plan would make room for load that has ended, and fill
// nodes whose load has risen.
func (b *balancer) addLatestLoads(m *roundState, c *clusterModel, loadHistory history.Snapshot) {
	large := c.LargeSwing()
	for i := range c.Regions {
		r, id := &c.Regions[i], c.regionID(i)
		if !r.History.HasObservations() { // only its nodes show the load of a new region
			for _, index := range r.Replicas {
				n := &c.Nodes[index]
				n.Unsettled = n.Unsettled || n.Recent-n.Utilisation > notableRise
			}
		}
		last := loadHistory.LoadRange(id, m.now, m.now)
		if !last.Known {
			continue
		}
		latest, level := last.Max, r.History.Current()
		r.Latest = &latest
		// A few recorded minutes can't tell a step from a burst.
		if held := loadHistory.LoadRange(id, m.now.Add(-b.window*3/2), m.now); held.Complete {
			level.Write = levelAfterStep(level.Write, held.Min.Write, held.Max.Write, large.Write)
			level.Read = levelAfterStep(level.Read, held.Min.Read, held.Max.Read, large.Read)
		}
		if level != r.History.Current() {
			updated := *r.History
			updated.SetCurrentLoad(level)
			r.History = &updated
		}
		if hasJumped(level.Write, latest.Write, large.Write) || hasJumped(level.Read, latest.Read, large.Read) {
			for _, n := range r.Replicas {
				c.Nodes[n].Unsettled = true
			}
		}
	}
	b.limitUnsettledTime(m, c)
}

// limitUnsettledTime clears Unsettled on nodes whose load jumps all the time. They would never get
// a replica, and their histories have the mean of that load by now.
func (b *balancer) limitUnsettledTime(m *roundState, c *clusterModel) {
	for i := range m.nodes {
		n := &c.Nodes[i]
		switch p := b.availability[metasrv.NodeID(n.ID)]; {
		case !n.Unsettled:
			p.unsettledSince = time.Time{}
		case p.unsettledSince.IsZero() || p.unsettledSince.After(m.now):
			p.unsettledSince = m.now
		case m.now.Sub(p.unsettledSince) > maxUnsettledWindows*b.window:
			n.Unsettled = false
		}
	}
}

// levelAfterStep returns the current load of a history, corrected by the range of the last minutes
// if that is far away, or if the load has all but ended.
func levelAfterStep(current, low, high, large float32) float32 {
	nearest := min(max(current, low), high)
	if hasJumped(current, nearest, large) || current > endedLoadRatio*high+large/tracesPerLargeSwing {
		return nearest
	}
	return current
}

func hasJumped(from, to, large float32) bool { return max(to-from, from-to) > large/jumpsPerLargeSwing }
