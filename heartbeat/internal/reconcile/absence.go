package reconcile

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
)

// NodeAbsence describes a replica that is missing from its node, and for how long.
type NodeAbsence struct {
	Node metasrv.NodeID
	Absence
	// Since is the arrival time of the first heartbeat without the replica. For is how long the
	// replica has been missing, excluding pauses of this process.
	Since time.Time
	For   time.Duration
}

// Observation has the times by which absences are judged.
type Observation struct {
	// LastBeat is when the node's last heartbeat arrived.
	LastBeat time.Time
	Lease    time.Duration
	Pauses   *timing.PauseDetector
}

// crashLoopTimeoutFactor is the divisor applied to the total time that a replica has been missing
// across node restarts. A restart resets the normal timer, so a crash-looping node would never time
// out without this second, slower timer.
const crashLoopTimeoutFactor = 10

// duration returns how long the replica has been missing as of at.LastBeat, excluding pauses of
// this process.
func (a absentReplica) duration(at Observation) time.Duration {
	if a.since.IsZero() {
		return 0
	}
	return max(at.Pauses.Elapsed(a.since, at.LastBeat), at.Pauses.Elapsed(a.firstNoticed, at.LastBeat)/crashLoopTimeoutFactor)
}

// PendingPromotion is a region whose elected leader has not started leading, although its node is
// live and has the replica.
type PendingPromotion struct {
	Node    metasrv.NodeID
	Region  metasrv.RegionID
	Replica metasrv.ReplicaID
	// For is how long the promotion has been pending. It resets whenever the node completes another
	// promotion, so that a node with a large backlog doesn't time out.
	For time.Duration
	// Refusal is the error message if the promotion has failed repeatedly, or "".
	Refusal string
	// Overdue is true if the promotion has been pending for a lease. Unlike For, it includes the
	// time by which the metasrv leader is behind.
	Overdue bool
}

// recordPromotions updates c.lastPromotion if a replica with a pending promotion has become
// leader.
func (c *Node) recordPromotions(prev *tableDiff, replicas reports.List, standings []LeaseEligibility, arrived time.Time) {
	if prev == nil {
		return
	}
	for _, a := range prev.absent {
		if i, is := replicas.Search(a.Region, a.Replica); is && a.Unled != 0 && standings[i] == Leading {
			c.lastPromotion = arrived
		}
	}
}

// MissingReplicas returns the replicas that the node lacks. If unopened is true, it includes the
// replicas that the node has failed to open.
func (c *Node) MissingReplicas(id metasrv.NodeID, at Observation, unopened bool) (found []NodeAbsence) {
	for _, d := range c.differences {
		for _, a := range d.absent {
			if a.Unled != 0 || a.since.IsZero() {
				continue // the node has the replica, or its current process has not reported yet
			}
			lasts := a.duration(at)
			_, damaged := c.reported.Damaged[a.Replica]
			_, blocked := c.reported.Blocked[a.Replica]
			if a.Lost || a.SetBack || damaged || blocked || lasts >= at.Lease || unopened && c.isUnopened(a, at) {
				found = append(found, NodeAbsence{Node: id, Absence: a.Absence, Since: a.since, For: lasts})
			}
		}
	}
	return found
}

// isUnopened reports whether the node can't serve an absent replica. Otherwise the replica may just
// be newer than the node's report.
func (c *Node) isUnopened(a absentReplica, at Observation) bool {
	failed := c.failures.LastError(a.Replica) != ""
	return failed || !a.Opening && !a.since.After(c.ListedAt) || at.Pauses.ElapsedWithLag(a.since, at.LastBeat) >= at.Lease
}

// PendingPromotions returns the node's elected leaders that have not started leading.
func (c *Node) PendingPromotions(id metasrv.NodeID, at Observation) (found []PendingPromotion) {
	for _, d := range c.differences {
		for _, a := range d.absent {
			if a.Unled == 0 || a.since.IsZero() {
				continue
			}
			lasts := min(a.duration(at), at.Pauses.Elapsed(c.lastPromotion, at.LastBeat))
			withLag := min(at.Pauses.ElapsedWithLag(a.since, at.LastBeat), at.LastBeat.Sub(c.lastPromotion))
			found = append(found, PendingPromotion{
				Node: id, Region: a.Region, Replica: a.Replica, For: lasts,
				Refusal: c.failures.PersistentFailure(a.Region, a.Replica), Overdue: max(lasts, withLag) >= at.Lease,
			})
		}
	}
	return found
}

// PendingHandovers returns the regions that the node leads and is handing over.
func (c *Node) PendingHandovers() (found []metasrv.RegionID) {
	for _, d := range c.differences {
		found = append(found, d.demoting...)
	}
	return found
}
