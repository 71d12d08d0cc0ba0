package failures

import (
	"maps"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	"github.com/metasrv/metasrv/heartbeat/succession"
)

// Node has the recent failures of one node. The node's mutex guards it.
type Node struct {
	reported *reports.Node

	backoff       backoff
	unreachableAt time.Time // when a caller last reported that it could not reach the node
	// electionBackoffs holds the replicas that recently failed to become leader, and are
	// temporarily excluded from elections.
	electionBackoffs map[metasrv.ReplicaID]electionBackoff
	instructions     instructionFailures
}

// NewNode returns the state of a node without failures, which has the given reports.
func NewNode(reported *reports.Node) Node { return Node{reported: reported} }

// BeginProcess discards the failures that a restart of the node may have fixed.
func (n *Node) BeginProcess() {
	n.backoff.creationFailedAt, n.instructions = time.Time{}, nil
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

// creationCooldown is how long a node gets no new replicas, even as a last resort, after failing to
// create one. A node restart ends the cooldown, because the disk may have been repaired.
const creationCooldown = time.Minute

// unreachableTTL is how long a node is shown as unreachable after RecordUnreachable.
const unreachableTTL = 10 * time.Minute

// electionBackoffTime is how long a replica is excluded from elections after it failed to become
// leader.
const electionBackoffTime = time.Minute

// electionBackoff excludes a replica from elections until a deadline, or until its log grows beyond
// the recorded position.
type electionBackoff struct {
	until       time.Time
	logPosition succession.LogPosition
}

// NoteFailure starts a backoff period, unless one is running. It returns the end of the period.
func (n *Node) NoteFailure(why string, now time.Time) (until time.Time, began bool) {
	began = n.backoff.recordFailure(why, now)
	return n.backoff.until, began
}

// NoteFailedCreation records that the node failed to create a replica.
func (n *Node) NoteFailedCreation(now time.Time) {
	n.backoff.creationFailedAt = now
}

// RecordUnreachable records that a caller could not reach the node.
func (n *Node) RecordUnreachable(now time.Time) {
	n.unreachableAt = now
}

// RecordFailedPromotion starts the election backoff of a replica.
func (n *Node) RecordFailedPromotion(replica metasrv.ReplicaID, now time.Time) {
	maps.DeleteFunc(n.electionBackoffs, func(_ metasrv.ReplicaID, u electionBackoff) bool { return !now.Before(u.until) })
	if n.electionBackoffs == nil {
		n.electionBackoffs = map[metasrv.ReplicaID]electionBackoff{}
	}
	n.electionBackoffs[replica] = electionBackoff{until: now.Add(electionBackoffTime), logPosition: n.reported.LogPosition(replica)}
}

// InElectionBackoff reports whether a replica is excluded from elections.
func (n *Node) InElectionBackoff(replica metasrv.ReplicaID, now time.Time) bool {
	u := n.electionBackoffs[replica]
	return now.Before(u.until) && n.reported.LogPosition(replica).Compare(u.logPosition) <= 0
}

// InstructionTimeout doubles base for each recent failure whose backoff has ended.
func (n *Node) InstructionTimeout(base time.Duration, now time.Time) time.Duration {
	return base << n.backoff.pastFailures(now)
}

// BackoffReason returns why the scheduler avoids the node, or "".
func (n *Node) BackoffReason(now time.Time) string {
	return n.backoff.reasonAt(now)
}

// MayRetryCreation reports whether the cooldown after a failed creation is over.
func (n *Node) MayRetryCreation(now time.Time) bool {
	return now.Sub(n.backoff.creationFailedAt) >= creationCooldown
}

// Unreached returns when a caller recently failed to reach the node, or zero.
func (n *Node) Unreached(now time.Time) time.Time {
	if now.Sub(n.unreachableAt) >= unreachableTTL {
		return time.Time{}
	}
	return n.unreachableAt
}
