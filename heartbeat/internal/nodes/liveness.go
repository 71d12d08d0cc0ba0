package nodes

import (
	"time"

	"github.com/metasrv/metasrv"
)

// FailureDeadline returns when the node will be declared failed if no more heartbeats arrive. since
// is the end of this process's last pause. The node is locked.
func (t *Table) FailureDeadline(ns *State, since time.Time) time.Time {
	return t.liveness.FailureDeadline(&ns.Arrivals, ns.Leases.Expiry(), since)
}

// IsConnectedAndLive reports whether the current process of a node has an open stream and is live.
func (t *Table) IsConnectedAndLive(id metasrv.NodeID, now time.Time) bool {
	ns := t.Get(id)
	if ns == nil {
		return false
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.stream != nil && t.liveness.SendsHeartbeats(&ns.Arrivals, now)
}

// SilenceOf returns the time since the node's last heartbeat, or since the term began. It returns 0
// while the node has an open stream.
func (t *Table) SilenceOf(id metasrv.NodeID, now time.Time) time.Duration {
	ns := t.Get(id)
	if ns == nil {
		return t.pauses.Elapsed(t.cfg.Started, now)
	}
	ns.Lock()
	defer ns.Unlock()
	if ns.stream != nil {
		return 0
	}
	return t.liveness.Silence(&ns.Arrivals, now)
}

// HasReportedSinceExpiry reports whether the node is live, and has reported since the expiry of a
// lease. The report must have arrived over one heartbeat interval after the expiry, because its
// data may be that old. The node is locked.
func (t *Table) HasReportedSinceExpiry(ns *State, expiry, now time.Time) bool {
	return !ns.mayWriteLeaseFree &&
		ns.Arrivals.LastValidBeat.After(expiry.Add(t.cfg.Get().Interval)) && now.Before(t.FailureDeadline(ns, t.pauses.LastResume()))
}
