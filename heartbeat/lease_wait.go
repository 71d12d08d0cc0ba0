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

// WaitFor returns the lease for whose end a region of a node waits, and whether there is one. A
// region waits if its node is silent, or if the region is being taken away from the node.
func (t *Tracker) WaitFor(node metasrv.NodeID, region metasrv.RegionID, now time.Time) (LeaseWait, bool) {
	h := t.get(node)
	if h == nil {
		h = t.unheard()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	w := LeaseWait{Node: node, Until: h.grants.end(), Silent: t.isSilent(h, now)}
	if withheld, is := h.withheld[region]; is {
		w.Until = withheld.until
	} else if !w.Silent {
		return LeaseWait{}, false
	}
	return w, w.Until.After(now)
}

// MayWait returns the regions of a node for which WaitFor may return a lease. If silent is true,
// WaitFor may return a lease for any region of the node.
func (t *Tracker) MayWait(node metasrv.NodeID, now time.Time) (withheld []metasrv.RegionID, silent bool) {
	h := t.get(node)
	if h == nil {
		h = t.unheard()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.withheld)), t.isSilent(h, now)
}

// isSilent reports whether a node has been silent for at least SuspectAfter. h.mu is held.
func (t *Tracker) isSilent(h *heard, now time.Time) bool {
	last := t.started
	if h.beaten {
		last = h.leasable
	}
	return t.silence(last, now) >= t.cfg.SuspectAfter
}

// LongWaits returns the leases for which metasrv waits, at most one for each node, sorted by node.
// It includes all leases of silent nodes. For regions that are being taken from live nodes, it
// includes only waits of more than DownAfter.
func (t *Tracker) LongWaits(now time.Time) []LeaseWait {
	var waits []LeaseWait
	soon := now.Add(t.cfg.DownAfter)
	t.mu.RLock()
	defer t.mu.RUnlock()
	for id, h := range t.nodes {
		h.mu.Lock()
		w := LeaseWait{Node: id, Silent: !h.frontend && t.isSilent(h, now)}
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
