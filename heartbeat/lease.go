package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leaseManager withholds leases before elections, and reports when leases end. The reconciler
// grants them.
type leaseManager struct {
	cfg      *termConfig
	nodes    *nodeTable
	liveness *failureDetector
}

// leaseMargin is the divisor for the safety margin of a lease. metasrv counts a lease as valid for
// 1/20 longer than the node does, because their clocks may run apart.
const leaseMargin = 20

// HeldFor returns how long after the arrival of a request its node may hold the lease for it.
func HeldFor(lease time.Duration) time.Duration { return lease + lease/leaseMargin }

// longestHeldFor returns the longest time after the arrival of any request for which its node may
// hold the lease for it.
func (c Config) longestHeldFor() time.Duration { return HeldFor(max(c.Lease, c.Longest)) }

// Withhold implements [Tracker.Withhold].
func (m *leaseManager) Withhold(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	h := m.nodes.getOrAdd(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.withheld == nil {
		h.withheld = make(map[metasrv.RegionID]withheld)
	}
	w := h.withheld[region]
	if w.marks++; w.marks == 1 {
		w.until = h.leasedUntil(region)
	}
	h.withheld[region] = w
	return w.until
}

// leasedUntil returns the end of the last lease that may cover a region. If the node's present
// process lacks the region, leases that were granted after its first report don't cover the region.
// So the region needn't wait until the leases of the node's other regions end. h.mu is held.
func (h *heard) leasedUntil(region metasrv.RegionID) time.Time {
	end := h.grants.end()
	if d := h.differences[region.Table()]; d != nil && len(h.reports.region(region)) == 0 {
		for _, a := range d.absent {
			if a.Region == region && a.Unled == 0 && !a.since.IsZero() && a.leased.Before(end) {
				return a.leased
			}
		}
	}
	return end
}

// withheld is a region that gets no lease.
type withheld struct {
	// marks counts the calls of Withhold without a Release.
	marks int
	// until is the end of the last lease that covers the region.
	until time.Time
}

// WithheldUntil implements [Tracker.WithheldUntil].
func (m *leaseManager) WithheldUntil(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	h := m.nodes.getOrAdd(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	if w, is := h.withheld[region]; is {
		return w.until
	}
	return h.grants.end()
}

// Release implements [Tracker.Release].
func (m *leaseManager) Release(node metasrv.NodeID, region metasrv.RegionID) {
	h := m.nodes.getOrAdd(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	w := h.withheld[region]
	w.marks--
	h.withheld[region] = w
	if w.marks <= 0 {
		delete(h.withheld, region)
	}
	// The barrier of a heartbeat in progress may have begun before the outcome was committed.
	h.markTable(region.Table())
}

// Withheld implements [Tracker.Withheld].
func (m *leaseManager) Withheld() int {
	n := 0
	for _, h := range m.nodes.all {
		h.mu.Lock()
		n += len(h.withheld)
		h.mu.Unlock()
	}
	return n
}

// LeaseEnd implements [Tracker.LeaseEnd].
func (m *leaseManager) LeaseEnd(node metasrv.NodeID) time.Time {
	h := m.nodes.get(node)
	if h == nil {
		return m.cfg.PredecessorsEnd()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.grants.end()
}

// OnlyPresentLeases implements [Tracker.OnlyPresentLeases].
func (m *leaseManager) OnlyPresentLeases() bool {
	if time.Now().Before(m.cfg.PredecessorsEnd()) {
		return false // an unheard or removed node may have a longer lease
	}
	last := time.Time{}
	for _, h := range m.nodes.all {
		h.mu.Lock()
		if end := h.grants.end(); end.After(last) {
			last = end
		}
		h.mu.Unlock()
	}
	return !last.After(time.Now().Add(HeldFor(m.cfg.lease())))
}

// isOn records the storage of the process that opened the stream s. It does nothing if the node has
// a newer stream, which may belong to a process on other storage.
func (h *heard) isOn(s *stream, record *storagepb.NodeRecord) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stream == s {
		h.grants.move(record.StorageGeneration, record.StorageGeneration > 0 || len(record.EarlierStorages) > 0)
	}
}

// replaceLease records which lease a node holds. by is the request of its present stream for which
// it got the lease, or 0 for none. h.mu is held.
func (h *heard) replaceLease(by uint64) {
	if by == 0 {
		return
	}
	h.grants.replaced(by)
	end := h.grants.end()
	if end.Before(h.inventory.inherited) {
		h.inventory.inherited = end
	}
	for region, w := range h.withheld {
		if end.Before(w.until) {
			w.until = end
			h.withheld[region] = w
		}
	}
}

// grant records a lease for a request, and returns the region leaders that it doesn't cover.
//
// h.mu must be held from before the comparison until grant returns. So a concurrent Withhold either
// comes first, and the lease leaves the region out, or it sees the end of the lease.
func (rc *reconciler) grant(h *heard, b beat, lease time.Duration) []*metasrvpb.ReplicaRef {
	var ungranted []*metasrvpb.ReplicaRef
	for _, d := range h.differences {
		ungranted = append(ungranted, d.refused...)
	}
	refused := len(ungranted)
	for region := range h.withheld {
		for _, r := range h.reports.region(region) {
			if r.Leads() {
				ungranted = append(ungranted, refOf(r))
			}
		}
	}
	rc.counters.Refused.Add(uint64(refused))
	rc.counters.Withheld.Add(uint64(len(ungranted) - refused))
	h.hold(b, lease)
	return ungranted
}

// hold records a lease for a request. h.mu is held.
func (h *heard) hold(b beat, lease time.Duration) {
	h.grants.add(b.sequence, b.arrived.Add(HeldFor(lease)))
}

func refOf(r RegionReport) *metasrvpb.ReplicaRef {
	return &metasrvpb.ReplicaRef{RegionId: uint64(r.Region), ReplicaId: uint64(r.Replica)}
}
