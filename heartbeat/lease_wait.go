package heartbeat

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

// LeaseWait is a lease whose end metasrv waits for before it gives regions to other nodes.
type LeaseWait struct {
	Node metasrv.NodeID
	// Until is the latest end of the lease, by this member's monotonic clock.
	Until time.Time
	// Silent says that the node is silent. Otherwise the node is heard, and some of its regions are
	// being taken away.
	Silent bool
}

// WaitFor implements [Tracker.WaitFor].
func (m *leaseManager) WaitFor(node metasrv.NodeID, region metasrv.RegionID, now time.Time) (LeaseWait, bool) {
	h := m.nodes.get(node)
	if h == nil {
		h = m.nodes.unheard()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	w := LeaseWait{Node: node, Until: h.grants.end(), Silent: m.liveness.isSilent(h, now)}
	if withheld, is := h.withheld[region]; is {
		w.Until = withheld.until
	} else if !w.Silent {
		return LeaseWait{}, false
	}
	return w, w.Until.After(now)
}

// MayWait implements [Tracker.MayWait].
func (m *leaseManager) MayWait(node metasrv.NodeID, now time.Time) (withheld []metasrv.RegionID, silent bool) {
	h := m.nodes.get(node)
	if h == nil {
		h = m.nodes.unheard()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.withheld)), m.liveness.isSilent(h, now)
}

// LongWaits implements [Tracker.LongWaits].
func (m *leaseManager) LongWaits(now time.Time) []LeaseWait {
	var waits []LeaseWait
	soon := now.Add(m.cfg.initial.DownAfter)
	for id, h := range m.nodes.all {
		h.mu.Lock()
		w := LeaseWait{Node: id, Silent: !h.frontend && m.liveness.isSilent(h, now)}
		if w.Silent {
			w.Until = h.grants.end()
		}
		for _, withheld := range h.withheld {
			if withheld.until.After(soon) && withheld.until.After(w.Until) {
				w.Until = withheld.until
			}
		}
		h.mu.Unlock()
		if w.Until.After(now) {
			waits = append(waits, w)
		}
	}
	slices.SortFunc(waits, func(a, b LeaseWait) int { return cmp.Compare(a.Node, b.Node) })
	return waits
}
