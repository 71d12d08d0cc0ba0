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
	backoff       backoff
	unreachableAt time.Time // when a caller last reported that it could not reach the node
	// electionBackoffs holds the replicas that recently failed to become leader, and are
	// temporarily excluded from elections.
	electionBackoffs map[metasrv.ReplicaID]electionBackoff
	instructions     instructionFailures
}

const (
	// minBackoff is how long the scheduler avoids a node after an instruction failed on it. Each
	// further failure doubles the time, up to maxBackoff.
	minBackoff = time.Minute
	maxBackoff = time.Hour
)

// backoff tracks how long the scheduler avoids a live node that failed an instruction, for example
// because of a full disk. It survives a node restart, but not a change of the metasrv leader.
type backoff struct {
	reason string
	until  time.Time
	count  int
	// creationFailedAt is when the node's current process last failed to create a replica.
	creationFailedAt time.Time
}

// reasonAt returns the reason for the backoff, or "" if it has expired by now.
func (b *backoff) reasonAt(now time.Time) string {
	if now.Before(b.until) {
		return b.reason
	}
	return ""
}

// recordFailure starts a new backoff period and returns true. If a period is already running, it
// ignores the failure and returns false.
func (b *backoff) recordFailure(why string, now time.Time) (began bool) {
	if now.Before(b.until) {
		return false
	}
	b.count = b.pastFailures(now)
	b.reason, b.until = why, now.Add(min(minBackoff<<b.count, maxBackoff))
	b.count = min(b.count+1, maxBackoffDoublings)
	return true
}

// pastFailures returns the number of past failures, excluding the one that started a running
// backoff period. The count resets to 0 once the last period has been over for maxBackoff.
func (b *backoff) pastFailures(now time.Time) int {
	switch {
	case now.Before(b.until):
		return b.count - 1
	case now.Sub(b.until) > maxBackoff:
		return 0
	}
	return b.count
}

// maxBackoffDoublings limits how often backoffs and timeouts are doubled.
const maxBackoffDoublings = 6

// NoteFailure implements [Tracker.NoteFailure].
func (l *failureLog) NoteFailure(node metasrv.NodeID, why string, now time.Time) (until time.Time, began bool) {
	ns := l.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	began = ns.failures.backoff.recordFailure(why, now)
	return ns.failures.backoff.until, began
}

// creationCooldown is how long a node gets no new replicas, even as a last resort, after failing to
// create one. A node restart ends the cooldown, because the disk may have been repaired.
const creationCooldown = time.Minute

// NoteFailedCreation implements [Tracker.NoteFailedCreation].
func (l *failureLog) NoteFailedCreation(node metasrv.NodeID, now time.Time) {
	ns := l.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.failures.backoff.creationFailedAt = now
}

// unreachableTTL is how long a node is shown as unreachable after RecordUnreachable.
const unreachableTTL = 10 * time.Minute

// RecordUnreachable implements [Tracker.RecordUnreachable].
func (l *failureLog) RecordUnreachable(node metasrv.NodeID, now time.Time) {
	ns := l.nodes.get(node)
	if ns == nil {
		return
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.failures.unreachableAt = now
}

// electionBackoffTime is how long a replica is excluded from elections after it failed to become
// leader.
const electionBackoffTime = time.Minute

// electionBackoff excludes a replica from elections until a deadline, or until its log grows beyond
// the recorded position.
type electionBackoff struct {
	until       time.Time
	logPosition succession.LogPosition
}

// logPosition returns the last reported log position of the given replica. ns.mu is held.
func (ns *nodeState) logPosition(replica metasrv.ReplicaID) succession.LogPosition {
	for _, r := range ns.reports {
		if r.Replica == replica {
			return r.Log()
		}
	}
	return succession.LogPosition{}
}

// RecordFailedPromotion implements [Tracker.RecordFailedPromotion].
func (l *failureLog) RecordFailedPromotion(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) {
	ns := l.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	maps.DeleteFunc(ns.failures.electionBackoffs, func(_ metasrv.ReplicaID, u electionBackoff) bool { return !now.Before(u.until) })
	if ns.failures.electionBackoffs == nil {
		ns.failures.electionBackoffs = map[metasrv.ReplicaID]electionBackoff{}
	}
	ns.failures.electionBackoffs[replica] = electionBackoff{until: now.Add(electionBackoffTime), logPosition: ns.logPosition(replica)}
}

// InElectionBackoff implements [Tracker.InElectionBackoff].
func (l *failureLog) InElectionBackoff(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) bool {
	ns := l.nodes.get(node)
	if ns == nil {
		return false
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	u := ns.failures.electionBackoffs[replica]
	return now.Before(u.until) && ns.logPosition(replica).Compare(u.logPosition) <= 0
}

// InstructionTimeout implements [Tracker.InstructionTimeout].
func (l *failureLog) InstructionTimeout(node metasrv.NodeID, base time.Duration, now time.Time) time.Duration {
	ns := l.nodes.get(node)
	if ns == nil {
		return base
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return base << ns.failures.backoff.pastFailures(now)
}
