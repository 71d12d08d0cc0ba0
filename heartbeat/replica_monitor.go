package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// replicaMonitor lists the replicas that are missing on their nodes, or that don't lead as
// instructed.
type replicaMonitor struct {
	cfg      *termConfig
	pauses   *pauseDetector
	nodes    *nodeTable
	liveness *failureDetector
}

// NodeAbsence describes a replica that is missing from its node, and for how long.
type NodeAbsence struct {
	Node metasrv.NodeID
	Absence
	// Since is the arrival time of the first heartbeat without the replica. For is how long the
	// replica has been missing, excluding pauses of this process.
	Since time.Time
	For   time.Duration
}

// MissingReplicas implements [Tracker.MissingReplicas].
func (m *replicaMonitor) MissingReplicas() []NodeAbsence { return m.listAbsent(false) }

// MissingOrUnopenedReplicas implements [Tracker.MissingOrUnopenedReplicas].
func (m *replicaMonitor) MissingOrUnopenedReplicas() []NodeAbsence { return m.listAbsent(true) }

func (m *replicaMonitor) listAbsent(unopened bool) []NodeAbsence {
	var found []NodeAbsence
	lease := m.cfg.lease()
	for id, ns := range m.nodes.all {
		ns.mu.Lock()
		for _, d := range ns.differences {
			for _, a := range d.absent {
				if a.Unled != 0 || a.since.IsZero() {
					continue // the node has the replica, or its current process has not reported yet
				}
				lasts := m.absenceDuration(a, ns.arrivals.lastBeat)
				_, damaged := ns.damaged[a.Replica]
				if a.Lost || a.SetBack || damaged || lasts >= lease || unopened && m.isUnopened(ns, a) {
					found = append(found, NodeAbsence{Node: id, Absence: a.Absence, Since: a.since, For: lasts})
				}
			}
		}
		ns.mu.Unlock()
	}
	return found
}

// isUnopened reports whether the node can't serve an absent replica. Otherwise the replica may just
// be newer than the node's report. ns.mu is held.
func (m *replicaMonitor) isUnopened(ns *nodeState, a absentReplica) bool {
	_, failed := ns.failures.instructions[a.Replica]
	return failed || !a.Opening && !a.since.After(ns.inventory.listedAt) || m.pauses.elapsedWithLag(a.since, ns.arrivals.lastBeat) >= m.cfg.lease()
}

// DamagedReplica is a replica whose node can't read or trust its data.
type DamagedReplica struct {
	Node   metasrv.NodeID
	Region metasrv.RegionID
	Cause  string
}

// recordDamage replaces the node's damaged replicas. ns.mu is held.
func (ns *nodeState) recordDamage(unlisted []*metasrvpb.RegionStat) {
	ns.damaged = nil
	for _, s := range unlisted {
		if s.GetDamage() == "" {
			continue
		}
		if ns.damaged == nil {
			ns.damaged = map[metasrv.ReplicaID]DamagedReplica{}
		}
		ns.damaged[metasrv.ReplicaID(s.ReplicaId)] = DamagedReplica{Region: metasrv.RegionID(s.RegionId), Cause: nodehealth.Printable(s.Damage)}
	}
}

// DamagedReplicas returns the damaged replicas in the last reports of all nodes. Some may have left
// their regions.
func (t *Tracker) DamagedReplicas() map[metasrv.ReplicaID]DamagedReplica {
	found := map[metasrv.ReplicaID]DamagedReplica{}
	for node, ns := range t.nodes.all {
		ns.mu.Lock()
		for id, d := range ns.damaged {
			d.Node = node
			found[id] = d
		}
		ns.mu.Unlock()
	}
	return found
}

// PendingHandovers implements [Tracker.PendingHandovers].
func (m *replicaMonitor) PendingHandovers() []metasrv.RegionID {
	var found []metasrv.RegionID
	for _, ns := range m.nodes.all {
		ns.mu.Lock()
		for _, d := range ns.differences {
			found = append(found, d.demoting...)
		}
		ns.mu.Unlock()
	}
	return found
}

// crashLoopTimeoutFactor is the divisor applied to the total time that a replica has been missing
// across node restarts. A restart resets the normal timer, so a crash-looping node would never time
// out without this second, slower timer.
const crashLoopTimeoutFactor = 10

// absenceDuration returns how long the replica has been missing as of lastBeat, excluding pauses of
// this process.
func (m *replicaMonitor) absenceDuration(a absentReplica, lastBeat time.Time) time.Duration {
	if a.since.IsZero() {
		return 0
	}
	return max(m.pauses.elapsed(a.since, lastBeat), m.pauses.elapsed(a.firstNoticed, lastBeat)/crashLoopTimeoutFactor)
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

// PendingPromotions implements [Tracker.PendingPromotions].
func (m *replicaMonitor) PendingPromotions() []PendingPromotion {
	var found []PendingPromotion
	now, since := time.Now(), m.pauses.lastResume()
	for id, ns := range m.nodes.all {
		ns.mu.Lock()
		if !now.Before(m.liveness.failureDeadline(ns, since)) {
			ns.mu.Unlock()
			continue
		}
		for _, d := range ns.differences {
			for _, a := range d.absent {
				if a.Unled == 0 || a.since.IsZero() {
					continue
				}
				lasts := min(m.absenceDuration(a, ns.arrivals.lastBeat), m.pauses.elapsed(ns.lastPromotion, ns.arrivals.lastBeat))
				withLag := min(m.pauses.elapsedWithLag(a.since, ns.arrivals.lastBeat), ns.arrivals.lastBeat.Sub(ns.lastPromotion))
				found = append(found, PendingPromotion{
					Node: id, Region: a.Region, Replica: a.Replica, For: lasts,
					Refusal: ns.persistentFailure(a.Region, a.Replica), Overdue: max(lasts, withLag) >= m.cfg.lease(),
				})
			}
		}
		ns.mu.Unlock()
	}
	return found
}

// recordPromotions updates ns.lastPromotion if a replica with a pending promotion has become
// leader. ns.mu is held.
func (ns *nodeState) recordPromotions(prev *tableDiff, replicas regionReports, standings []LeaseEligibility, arrived time.Time) {
	if prev == nil {
		return
	}
	for _, a := range prev.absent {
		if i, is := replicas.search(a.Region, a.Replica); is && a.Unled != 0 && standings[i] == Leading {
			ns.lastPromotion = arrived
		}
	}
}
