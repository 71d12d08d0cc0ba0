package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leaseManager blocks lease renewal during elections, and reports when leases expire. Leases are
// granted by the reconciler.
type leaseManager struct {
	cfg      *termConfig
	nodes    *nodeTable
	liveness *failureDetector
}

// leaseMarginDivisor is the divisor for the safety margin of a lease. metasrv counts a lease as
// valid for 1/20 longer than the node does, because their clocks may drift.
const leaseMarginDivisor = 20

// LeaseWithMargin returns the given lease duration plus a margin for clock drift. metasrv treats a
// lease as valid for this long after the heartbeat's arrival.
func LeaseWithMargin(lease time.Duration) time.Duration { return lease + lease/leaseMarginDivisor }

// maxLeaseWithMargin returns the duration of the longest lease that may still be valid, plus the
// margin for clock drift.
func (c Config) maxLeaseWithMargin() time.Duration { return LeaseWithMargin(max(c.Lease, c.Longest)) }

// WithholdLease implements [Tracker.WithholdLease].
func (m *leaseManager) WithholdLease(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	ns := m.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if ns.withheld == nil {
		ns.withheld = make(map[metasrv.RegionID]withheldRegion)
	}
	w := ns.withheld[region]
	if w.refs++; w.refs == 1 {
		w.until = ns.leasedUntil(region)
		if ns.stream != nil && !ns.stoppingSince.IsZero() {
			w.stream, w.sequence = ns.stream, ns.stream.sequence
		}
	}
	ns.withheld[region] = w
	return w.until
}

// leasedUntil returns the expiry of the node's last lease that may cover region. Leases granted
// after the replica went missing or was found rolled back don't cover it, so its failover needn't
// wait for them. ns.mu is held.
func (ns *nodeState) leasedUntil(region metasrv.RegionID) time.Time {
	end := ns.grants.expiry()
	if d := ns.differences[region.Table()]; d != nil {
		unreported := len(ns.reports.forRegion(region)) == 0
		for _, a := range d.absent {
			if a.Region == region && (unreported || a.SetBack) && a.Unled == 0 && !a.Opening && !a.since.IsZero() && a.leaseEnd.Before(end) {
				return a.leaseEnd
			}
		}
	}
	return end
}

// withheldRegion tracks a region whose lease renewal is blocked while its leader is replaced.
type withheldRegion struct {
	// refs counts the WithholdLease calls not yet matched by ResumeRegionLease.
	refs int
	// until is the expiry of the last lease that covers the region.
	until time.Time
	// stream and sequence name the last request before the withholding, if the node was stopping.
	// Such a node gives the region up when it takes a lease for a later request.
	stream   *stream
	sequence uint64
}

// WithheldLeaseExpiry implements [Tracker.WithheldLeaseExpiry].
func (m *leaseManager) WithheldLeaseExpiry(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	ns := m.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if w, is := ns.withheld[region]; is {
		return w.until
	}
	return ns.grants.expiry()
}

// ResumeRegionLease implements [Tracker.ResumeRegionLease].
func (m *leaseManager) ResumeRegionLease(node metasrv.NodeID, region metasrv.RegionID) {
	ns := m.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	w := ns.withheld[region]
	w.refs--
	ns.withheld[region] = w
	if w.refs <= 0 {
		delete(ns.withheld, region)
	}
	// Mark the table dirty, so that the next lease reflects the election. Otherwise an in-flight
	// heartbeat, whose read barrier predates the election, could renew the old leader's lease.
	ns.markTableDirty(region.Table())
}

// WithheldRegionCount implements [Tracker.WithheldRegionCount].
func (m *leaseManager) WithheldRegionCount() int {
	n := 0
	for _, ns := range m.nodes.all {
		ns.mu.Lock()
		n += len(ns.withheld)
		ns.mu.Unlock()
	}
	return n
}

// LeaseEnd implements [Tracker.LeaseEnd].
func (m *leaseManager) LeaseEnd(node metasrv.NodeID) time.Time {
	ns := m.nodes.get(node)
	if ns == nil {
		return m.cfg.InheritedLeaseExpiry()
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.grants.expiry()
}

// AllLeasesFitCurrentDuration implements [Tracker.AllLeasesFitCurrentDuration].
func (m *leaseManager) AllLeasesFitCurrentDuration() bool {
	return !time.Now().Before(m.cfg.InheritedLeaseExpiry()) && m.LongestRemainingLease() <= m.cfg.lease()
}

// LongestRemainingLease implements [Tracker.LongestRemainingLease].
func (m *leaseManager) LongestRemainingLease() time.Duration {
	last := m.cfg.InheritedLeaseExpiry() // an unheard or removed node may have such a lease
	for _, ns := range m.nodes.all {
		ns.mu.Lock()
		if end := ns.grants.expiry(); end.After(last) {
			last = end
		}
		ns.mu.Unlock()
	}
	withMargin := max(0, time.Until(last))
	return withMargin - withMargin/(leaseMarginDivisor+1)
}

// setStorage records the storage generation of the process that opened s. It does nothing if s has
// been replaced, because the newer process may use a different storage.
func (ns *nodeState) setStorage(s *stream, record *storagepb.NodeRecord) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if ns.stream == s {
		ns.grants.setStorage(record.StorageGeneration, record.StorageGeneration > 0 || len(record.EarlierStorages) > 0)
	}
}

// acknowledgeLease discards the leases older than the one that the node has acknowledged. sequence
// identifies the heartbeat that obtained this lease, or is 0 if there is none. ns.mu is held.
func (ns *nodeState) acknowledgeLease(sequence uint64) {
	if sequence == 0 {
		return
	}
	ns.grants.dropBefore(sequence)
	if ns.inventory.firstLeaseEnd.IsZero() {
		ns.inventory.firstLeaseEnd = ns.grants.leases[0].until
	}
	end := ns.grants.expiry()
	if end.Before(ns.inventory.inheritedLeaseEnd) {
		ns.inventory.inheritedLeaseEnd = end
	}
	for region, w := range ns.withheld {
		end := end
		if w.stream == ns.stream && w.sequence < sequence && ns.arrivals.lastBeat.After(ns.grants.otherStorageEnd) {
			end = ns.arrivals.lastBeat
		}
		if end.Before(w.until) {
			w.until = end
			ns.withheld[region] = w
		}
	}
}

// grantLease records a lease for heartbeat b, and returns the reported region leaders that the
// lease doesn't cover.
//
// ns.mu must be held from before the comparison until grantLease returns. So a concurrent
// Tracker.WithholdLease either excludes its region from the lease, or sees the lease's expiry.
func (rc *reconciler) grantLease(ns *nodeState, b heartbeatSummary, lease time.Duration) []*metasrvpb.ReplicaRef {
	var ungranted []*metasrvpb.ReplicaRef
	for _, d := range ns.differences {
		ungranted = append(ungranted, d.deniedLeaders...)
	}
	refused := len(ungranted)
	for region := range ns.withheld {
		for _, r := range ns.reports.forRegion(region) {
			if r.Leads() {
				ungranted = append(ungranted, replicaRef(r))
			}
		}
	}
	rc.counters.Refused.Add(uint64(refused))
	rc.counters.Withheld.Add(uint64(len(ungranted) - refused))
	ns.recordLease(b, lease)
	return ungranted
}

// recordLease records a lease that starts at the arrival of heartbeat b. ns.mu is held.
func (ns *nodeState) recordLease(b heartbeatSummary, lease time.Duration) {
	ns.grants.add(b.sequence, b.arrived.Add(LeaseWithMargin(lease)))
}

func replicaRef(r RegionReport) *metasrvpb.ReplicaRef {
	return &metasrvpb.ReplicaRef{RegionId: uint64(r.Region), ReplicaId: uint64(r.Replica)}
}
