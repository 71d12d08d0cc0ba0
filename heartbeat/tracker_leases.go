package heartbeat

import (
	"cmp"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
)

// WithholdLease excludes region from the node's future leases, until a matching call of
// Tracker.ResumeRegionLease. It returns the expiry time of the region's last lease, on this
// member's monotonic clock. No other replica may be elected before then.
//
// To replace a region leader, withhold the lease, wait until the returned time, and propose the
// election. Call Tracker.ResumeRegionLease once the election is applied on this member, or has
// definitely failed.
func (t *Tracker) WithholdLease(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	ns := t.nodes.GetOrAdd(node)
	ns.Lock()
	defer ns.Unlock()
	return ns.WithholdLease(region)
}

// WithheldLeaseExpiry returns the expiry time of the last lease that covers a region blocked by
// Tracker.WithholdLease. The time moves earlier if the node acknowledges a shorter lease.
func (t *Tracker) WithheldLeaseExpiry(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	ns := t.nodes.GetOrAdd(node)
	ns.Lock()
	defer ns.Unlock()
	if until, is := ns.Leases.WithheldUntil(region); is {
		return until
	}
	return ns.Leases.Expiry()
}

// ResumeRegionLease lets the node renew its lease for region again, undoing one
// Tracker.WithholdLease call. The region's election must already be applied on this member,
// because the next lease is decided from the local state.
func (t *Tracker) ResumeRegionLease(node metasrv.NodeID, region metasrv.RegionID) {
	ns := t.nodes.GetOrAdd(node)
	ns.Lock()
	defer ns.Unlock()
	ns.Leases.Resume(region)
	// Mark the table dirty, so that the next lease reflects the election. Otherwise an in-flight
	// heartbeat, whose read barrier predates the election, could renew the old leader's lease.
	ns.MarkTableDirty(region.Table())
}

// WithheldRegionCount returns the number of regions whose lease renewal is blocked by
// Tracker.WithholdLease.
func (t *Tracker) WithheldRegionCount() int {
	n := 0
	for _, ns := range t.nodes.AllLocked {
		n += ns.Leases.WithheldCount()
	}
	return n
}

// LeaseEnd returns the time by which all of the node's leases have expired, on this member's
// monotonic clock. Leases from previous metasrv leaders count until the node acknowledges a newer
// lease.
func (t *Tracker) LeaseEnd(node metasrv.NodeID) time.Time {
	ns := t.nodes.Get(node)
	if ns == nil {
		return t.cfg.InheritedLeaseExpiry()
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Leases.Expiry()
}

// AllLeasesFitCurrentDuration reports whether all outstanding leases expire within the current
// lease duration. After the duration is reduced, this shows that a future metasrv leader needn't
// wait for the old duration.
func (t *Tracker) AllLeasesFitCurrentDuration() bool {
	return !time.Now().Before(t.cfg.InheritedLeaseExpiry()) && t.LongestRemainingLease() <= t.cfg.Lease()
}

// LongestRemainingLease returns the shortest lease duration that covers all outstanding leases from
// now on. LeaseWithMargin of the result is the time until the last of them expires.
func (t *Tracker) LongestRemainingLease() time.Duration {
	last := t.cfg.InheritedLeaseExpiry() // an unheard or removed node may have such a lease
	for _, ns := range t.nodes.AllLocked {
		if end := ns.Leases.Expiry(); end.After(last) {
			last = end
		}
	}
	return timing.LeaseWithoutMargin(max(0, time.Until(last)))
}

// WithholdWriterLease blocks lease renewal for a group's writer until ResumeWriterLease is called.
// It returns the expiry time of the node's last lease.
func (t *Tracker) WithholdWriterLease(node metasrv.NodeID) time.Time {
	ns := t.nodes.GetOrAdd(node)
	ns.Lock()
	defer ns.Unlock()
	ns.Group.Withhold()
	return ns.Leases.Expiry()
}

// ResumeWriterLease undoes one WithholdWriterLease call. The election's result must already be
// applied on this member, because the next lease is decided from the local state.
func (t *Tracker) ResumeWriterLease(node metasrv.NodeID) {
	ns := t.nodes.GetOrAdd(node)
	ns.Lock()
	defer ns.Unlock()
	ns.Group.Resume()
	ns.MarkGroupChanged()
}

// recordUnknownOutcome records that a proposed change to writer's group may or may not have been
// applied. The writer gets no lease until a later proposal completes.
func (t *Tracker) recordUnknownOutcome(writer metasrv.NodeID) {
	t.nodes.Update(writer, func(ns *nodes.State) { ns.Group.RecordUnknownOutcome() })
}

// LeaseWait describes a lease that must expire before metasrv can reassign a node's regions.
type LeaseWait struct {
	Node metasrv.NodeID
	// Until is when the lease expires at the latest, on this member's monotonic clock.
	Until time.Time
	// Silent is true if the node has stopped sending heartbeats. If false, the node is live, and
	// only some of its region leaders are being replaced.
	Silent bool
}

// BlockingLease returns the lease that must expire before region can get a new leader. It returns
// false if the lease has expired, or if no leader change is pending. A change is pending if the
// node is silent, or if lease renewal for region is blocked.
func (t *Tracker) BlockingLease(node metasrv.NodeID, region metasrv.RegionID, now time.Time) (LeaseWait, bool) {
	ns := t.nodes.Get(node)
	if ns == nil {
		ns = t.nodes.NewNode()
	}
	ns.Lock()
	defer ns.Unlock()
	w := LeaseWait{Node: node, Until: ns.Leases.Expiry(), Silent: t.liveness.IsSilent(&ns.Arrivals, now)}
	if until, is := ns.Leases.WithheldUntil(region); is {
		w.Until = until
	} else if !w.Silent {
		return LeaseWait{}, false
	}
	return w, w.Until.After(now)
}

// WithheldRegions returns the node's regions whose lease renewal is blocked for a leader change.
// silent is true if the node has stopped sending heartbeats, so that any of its regions may be
// waiting for the lease to expire.
func (t *Tracker) WithheldRegions(node metasrv.NodeID, now time.Time) (withheld []metasrv.RegionID, silent bool) {
	ns := t.nodes.Get(node)
	if ns == nil {
		ns = t.nodes.NewNode()
	}
	ns.Lock()
	defer ns.Unlock()
	return slices.Collect(ns.Leases.WithheldRegions()), t.liveness.IsSilent(&ns.Arrivals, now)
}

// BlockingLeases returns the unexpired leases that delay a region leader change, at most one per
// node, sorted by node. A silent node's lease is always included. A live node's lease is included
// only if the whole delay exceeds DownAfter, and then until it expires.
func (t *Tracker) BlockingLeases(now time.Time) []LeaseWait {
	var waits []LeaseWait
	short := t.cfg.Get().DownAfter
	for id, ns := range t.nodes.All {
		ns.Lock()
		w := LeaseWait{Node: id, Silent: !ns.Frontend && t.liveness.IsSilent(&ns.Arrivals, now)}
		if w.Silent {
			w.Until = ns.Leases.Expiry()
		}
		for region := range ns.Leases.WithheldRegions() {
			if until, _ := ns.Leases.WithheldUntil(region); ns.Leases.WithheldFor(region) > short && until.After(w.Until) {
				w.Until = until
			}
		}
		ns.Unlock()
		if w.Until.After(now) {
			waits = append(waits, w)
		}
	}
	slices.SortFunc(waits, func(a, b LeaseWait) int { return cmp.Compare(a.Node, b.Node) })
	return waits
}
