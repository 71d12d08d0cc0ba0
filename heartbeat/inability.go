package heartbeat

import (
	"maps"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
)

// failureLog records the instructions that failed on live nodes, so that the scheduler backs off
// from these nodes.
type failureLog struct {
	nodes *nodeTable
}

// nodeFailures has the recent failures of one node. The node's mutex guards it.
type nodeFailures struct {
	inability inability
	unreached time.Time // when a caller last reported that it could not reach the node
	// unfit has the replicas that failed to lead, and the times until which they are not elected.
	unfit    map[metasrv.ReplicaID]unfitness
	refusals refusals
}

const (
	// firstAvoidance is how long a node is avoided after it failed at an instruction. Each further
	// failure doubles the time, up to longestAvoidance.
	firstAvoidance   = time.Minute
	longestAvoidance = time.Hour
)

// inability records that a live node failed at an instruction, such as leading a region or creating
// a replica. Its disk may be full, read-only or broken. The record outlives the node's process, and
// ends with the term.
type inability struct {
	why   string
	until time.Time
	times int
	// refused is when the node's present process last failed to create a replica.
	refused time.Time
}

// at returns why the node is avoided at now, or "" if it isn't.
func (i *inability) at(now time.Time) string {
	if now.Before(i.until) {
		return i.why
	}
	return ""
}

// note records a failure, and reports whether it begins a new time of avoidance. Failures while the
// node is already avoided don't count.
func (i *inability) note(why string, now time.Time) (began bool) {
	if now.Before(i.until) {
		return false
	}
	i.times = i.failures(now)
	i.why, i.until = why, now.Add(min(firstAvoidance<<i.times, longestAvoidance))
	i.times = min(i.times+1, maxDoublings)
	return true
}

// failures returns how many earlier failures count at now, without the failure for which the node
// is avoided. It returns 0 if the node hasn't failed for longer than longestAvoidance.
func (i *inability) failures(now time.Time) int {
	switch {
	case now.Before(i.until):
		return i.times - 1
	case now.Sub(i.until) > longestAvoidance:
		return 0
	}
	return i.times
}

// maxDoublings is how often a time is doubled at most.
const maxDoublings = 6

// NoteInability implements [Tracker.NoteInability].
func (l *failureLog) NoteInability(node metasrv.NodeID, why string, now time.Time) (until time.Time, began bool) {
	h := l.nodes.getOrAdd(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	began = h.failures.inability.note(why, now)
	return h.failures.inability.until, began
}

// creationPause is how long a node gets no new replica after it failed to create one, even if no
// other node can take the replica. A restart ends the pause, because the disk may be repaired.
const creationPause = time.Minute

// NoteFailedCreation implements [Tracker.NoteFailedCreation].
func (l *failureLog) NoteFailedCreation(node metasrv.NodeID, now time.Time) {
	h := l.nodes.getOrAdd(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failures.inability.refused = now
}

// unreachedFor is how long NoteUnreached is remembered.
const unreachedFor = 10 * time.Minute

// NoteUnreached implements [Tracker.NoteUnreached].
func (l *failureLog) NoteUnreached(node metasrv.NodeID, now time.Time) {
	h := l.nodes.get(node)
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failures.unreached = now
}

// unfitFor is how long a replica is not elected again after it failed to lead.
const unfitFor = time.Minute

// unfitness is the time until which a replica is not elected, and the end of its log when it failed
// to lead.
type unfitness struct {
	until time.Time
	end   succession.Log
}

// endOf returns the end of a replica's log, as the node last reported it. h.mu is held.
func (h *heard) endOf(replica metasrv.ReplicaID) succession.Log {
	for _, r := range h.reports {
		if r.Replica == replica {
			return r.Log()
		}
	}
	return succession.Log{}
}

// NoteUnfit implements [Tracker.NoteUnfit].
func (l *failureLog) NoteUnfit(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) {
	h := l.nodes.getOrAdd(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.failures.unfit, func(_ metasrv.ReplicaID, u unfitness) bool { return !now.Before(u.until) })
	if h.failures.unfit == nil {
		h.failures.unfit = map[metasrv.ReplicaID]unfitness{}
	}
	h.failures.unfit[replica] = unfitness{until: now.Add(unfitFor), end: h.endOf(replica)}
}

// Unfit implements [Tracker.Unfit].
func (l *failureLog) Unfit(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) bool {
	h := l.nodes.get(node)
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	u := h.failures.unfit[replica]
	return now.Before(u.until) && h.endOf(replica).Compare(u.end) <= 0
}

// Patience implements [Tracker.Patience].
func (l *failureLog) Patience(node metasrv.NodeID, base time.Duration, now time.Time) time.Duration {
	h := l.nodes.get(node)
	if h == nil {
		return base
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return base << h.failures.inability.failures(now)
}
