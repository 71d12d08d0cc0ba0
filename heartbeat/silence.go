package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
)

// firstBeats is the number of heartbeat intervals for which nodes can't fail after a change or a
// pause of the metasrv leader. Each node must have had time to connect, or to be heard again.
const firstBeats = 3

// Failed returns the datanodes that have failed at now. Such a node has been silent for longer than
// a lease, and all its leases have ended, including those of earlier metasrv leaders. next is the
// earliest time at which another node fails if it stays silent, or the zero time.
//
// Failed includes only datanodes that have replicas or were heard in this term. It also includes
// nodes that keep no leases.
func (t *Tracker) Failed(now time.Time) (failed []metasrv.NodeID, next time.Time) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	since := t.listening()
	for id, h := range t.nodes {
		h.mu.Lock()
		at, frontend := t.failsAt(h, since), h.frontend
		h.mu.Unlock()
		switch {
		case frontend:
		case !now.Before(at):
			failed = append(failed, id)
		case next.IsZero() || at.Before(next):
			next = at
		}
	}
	return failed, next
}

// isFrontend records whether a node is a frontend. Failed leaves frontends out.
func (h *heard) isFrontend(is bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.frontend = is
}

// HasFailed reports whether one node has failed, as Failed defines it.
func (t *Tracker) HasFailed(node metasrv.NodeID, now time.Time) bool {
	h := t.get(node)
	if h == nil {
		return !now.Before(t.failsAt(t.unheard(), t.listening()))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return !now.Before(t.failsAt(h, t.listening()))
}

// failsAt returns the time at which a node fails if it stays silent. since is the time from which
// on the tracker has listened without a pause. h.mu is held.
func (t *Tracker) failsAt(h *heard, since time.Time) time.Time {
	at := since.Add(firstBeats * t.cfg.Interval)
	if end := h.grants.end(); end.After(at) {
		at = end
	}
	// A node may be heard without getting a lease, while its reports and the state still differ.
	if silent := h.leasable.Add(HeldFor(t.lease())); h.beaten && silent.After(at) {
		at = silent
	}
	return at
}

// Silence returns how long a node has been silent, or has sent heartbeats without a report. The
// status must have been taken at now. If the node wasn't heard, its silence began with the term.
// Pauses of this process don't count.
func (t *Tracker) Silence(s NodeStatus, now time.Time) time.Duration {
	if !s.Heard {
		return t.silence(t.started, now)
	}
	return t.silence(now.Add(-s.Unreported), now)
}

// Doubtful returns the silence from which on a node counts as possibly failing. It is one heartbeat
// interval shorter than the silence of a failed node. So if several nodes fall silent together, all
// of them are doubtful when the first one fails.
func (c Config) Doubtful() time.Duration { return HeldFor(c.Lease) - c.Interval }

// NodeAbsence is a replica that a node lacks.
type NodeAbsence struct {
	Node metasrv.NodeID
	Absence
	// Since is the arrival of the first heartbeat without the replica. For is how long the node has
	// sent such heartbeats. Pauses of this process don't count.
	Since time.Time
	For   time.Duration
}

// Absent returns the replicas that their nodes lack, although the replicas lead or are in sync in
// the state. A replica on other storage, or one that was set back, is included at once. Any other
// is included when the node has lacked it for a lease, although it was told to open it. Nodes that
// have not sent a heartbeat in this term are left out.
func (t *Tracker) Absent() []NodeAbsence { return t.absent(false) }

// Unopened is like Absent, but a replica that a process has lacked from its first report on is
// included at once.
func (t *Tracker) Unopened() []NodeAbsence { return t.absent(true) }

func (t *Tracker) absent(unopened bool) []NodeAbsence {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var found []NodeAbsence
	lease := t.lease()
	for id, h := range t.nodes {
		h.mu.Lock()
		for _, d := range h.differences {
			for _, a := range d.absent {
				if a.Unled != 0 || a.since.IsZero() {
					continue // the node has the replica, or its present process has not reported yet
				}
				lasts := t.lasts(a, h.lastBeat)
				if a.Lost || a.SetBack || lasts >= lease || unopened && !a.since.After(h.inventory.listed) {
					found = append(found, NodeAbsence{Node: id, Absence: a.Absence, Since: a.since, For: lasts})
				}
			}
		}
		h.mu.Unlock()
	}
	return found
}

// Has reports whether the present process of a node has confirmed in this term that it has a
// replica. The process does so by a report of the replica, or by the expected digest.
func (t *Tracker) Has(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) bool {
	h := t.get(node)
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.presumed && len(h.reports) == 0 {
		_, changed := h.dirty[region.Table()]
		return !changed
	}
	_, reported := h.reports.search(region, replica)
	return reported
}

// HandedOver returns the regions that nodes report as led while they are being handed over.
func (t *Tracker) HandedOver() []metasrv.RegionID {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var found []metasrv.RegionID
	for _, h := range t.nodes {
		h.mu.Lock()
		for _, d := range h.differences {
			found = append(found, d.demoting...)
		}
		h.mu.Unlock()
	}
	return found
}
