package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
)

// NoteFailure records that an instruction failed on node, and starts a backoff period in which the
// scheduler prefers other nodes. It returns the end of the period, and whether this call started
// it.
func (t *Tracker) NoteFailure(node metasrv.NodeID, why string, now time.Time) (until time.Time, began bool) {
	ns := t.nodes.GetOrAdd(node)
	ns.Lock()
	defer ns.Unlock()
	return ns.Failures.NoteFailure(why, now)
}

// NoteFailedCreation records that a node failed to create a replica.
func (t *Tracker) NoteFailedCreation(node metasrv.NodeID, now time.Time) {
	ns := t.nodes.GetOrAdd(node)
	ns.Lock()
	defer ns.Unlock()
	ns.Failures.NoteFailedCreation(now)
}

// RecordUnreachable records that a caller could not reach a node, although the node sends
// heartbeats. The record is only shown to operators. The node isn't avoided, because the caller's
// own network may be at fault.
func (t *Tracker) RecordUnreachable(node metasrv.NodeID, now time.Time) {
	ns := t.nodes.Get(node)
	if ns == nil {
		return
	}
	ns.Lock()
	defer ns.Unlock()
	ns.Failures.RecordUnreachable(now)
}

// RecordFailedPromotion records that an elected replica failed to start leading, which starts its
// election backoff. See Tracker.InElectionBackoff.
func (t *Tracker) RecordFailedPromotion(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) {
	ns := t.nodes.GetOrAdd(node)
	ns.Lock()
	defer ns.Unlock()
	ns.Failures.RecordFailedPromotion(replica, now)
}

// InElectionBackoff reports whether the replica is in election backoff, because it failed to start
// leading within the last minute. The backoff ends early if the replica's log grows, because new
// rows can repair a rolled-back replica.
func (t *Tracker) InElectionBackoff(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) bool {
	ns := t.nodes.Get(node)
	if ns == nil {
		return false
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Failures.InElectionBackoff(replica, now)
}

// InstructionTimeout returns how long node may take to execute an instruction. The node may be
// merely slow, so base is doubled for each recent failure whose backoff has ended.
func (t *Tracker) InstructionTimeout(node metasrv.NodeID, base time.Duration, now time.Time) time.Duration {
	ns := t.nodes.Get(node)
	if ns == nil {
		return base
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Failures.InstructionTimeout(base, now)
}

// LastInstructionError returns the error message of the node's last failed instruction for replica,
// or "".
func (t *Tracker) LastInstructionError(node metasrv.NodeID, replica metasrv.ReplicaID) string {
	ns := t.nodes.Get(node)
	if ns == nil {
		return ""
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Failures.LastError(replica)
}

// RepeatedInstructionError returns the error message of an instruction for replica that has failed
// at least twice on node, or "".
func (t *Tracker) RepeatedInstructionError(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) string {
	ns := t.nodes.Get(node)
	if ns == nil {
		return ""
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Failures.PersistentFailure(region, replica)
}
