package heartbeat

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

// LeaseWait describes a lease that must expire before metasrv can reassign a node's regions.
type LeaseWait struct {
	Node metasrv.NodeID
	// Until is when the lease expires at the latest, on this member's monotonic clock.
	Until time.Time
	// Silent is true if the node has stopped sending heartbeats. If false, the node is live, and
	// only some of its region leaders are being replaced.
	Silent bool
}

// BlockingLease implements [Tracker.BlockingLease].
func (m *leaseManager) BlockingLease(node metasrv.NodeID, region metasrv.RegionID, now time.Time) (LeaseWait, bool) {
	ns := m.nodes.get(node)
	if ns == nil {
		ns = m.nodes.newNode()
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	w := LeaseWait{Node: node, Until: ns.grants.expiry(), Silent: m.liveness.isSilent(ns, now)}
	if withheld, is := ns.withheld[region]; is {
		w.Until = withheld.until
	} else if !w.Silent {
		return LeaseWait{}, false
	}
	return w, w.Until.After(now)
}

// WithheldRegions implements [Tracker.WithheldRegions].
func (m *leaseManager) WithheldRegions(node metasrv.NodeID, now time.Time) (withheld []metasrv.RegionID, silent bool) {
	ns := m.nodes.get(node)
	if ns == nil {
		ns = m.nodes.newNode()
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return slices.Collect(maps.Keys(ns.withheld)), m.liveness.isSilent(ns, now)
}

// BlockingLeases implements [Tracker.BlockingLeases].
func (m *leaseManager) BlockingLeases(now time.Time) []LeaseWait {
	var waits []LeaseWait
	soon := now.Add(m.cfg.get().DownAfter)
	for id, ns := range m.nodes.all {
		ns.mu.Lock()
		w := LeaseWait{Node: id, Silent: !ns.frontend && m.liveness.isSilent(ns, now)}
		if w.Silent {
			w.Until = ns.grants.expiry()
		}
		for _, withheld := range ns.withheld {
			if withheld.until.After(soon) && withheld.until.After(w.Until) {
				w.Until = withheld.until
			}
		}
		ns.mu.Unlock()
		if w.Until.After(now) {
			waits = append(waits, w)
		}
	}
	slices.SortFunc(waits, func(a, b LeaseWait) int { return cmp.Compare(a.Node, b.Node) })
	return waits
}
