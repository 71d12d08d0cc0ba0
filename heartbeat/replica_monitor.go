package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
)

// replicaMonitor lists the replicas that are missing on their nodes, or that don't lead as
// instructed.
type replicaMonitor struct {
	cfg      *termConfig
	pauses   *pauseDetector
	nodes    *nodeTable
	liveness *failureDetector
}

// NodeAbsence is a replica that a node lacks.
type NodeAbsence struct {
	Node metasrv.NodeID
	Absence
	// Since is the arrival of the first heartbeat without the replica. For is how long the node has
	// sent such heartbeats. Pauses of this process don't count.
	Since time.Time
	For   time.Duration
}

// Absent implements [Tracker.Absent].
func (m *replicaMonitor) Absent() []NodeAbsence { return m.absent(false) }

// Unopened implements [Tracker.Unopened].
func (m *replicaMonitor) Unopened() []NodeAbsence { return m.absent(true) }

func (m *replicaMonitor) absent(unopened bool) []NodeAbsence {
	var found []NodeAbsence
	lease := m.cfg.lease()
	for id, ns := range m.nodes.all {
		ns.mu.Lock()
		for _, d := range ns.differences {
			for _, a := range d.absent {
				if a.Unled != 0 || a.since.IsZero() {
					continue // the node has the replica, or its current process has not reported yet
				}
				lasts := m.absentFor(a, ns.arrivals.lastBeat)
				if a.Lost || a.SetBack || lasts >= lease || unopened && !a.since.After(ns.inventory.listedAt) {
					found = append(found, NodeAbsence{Node: id, Absence: a.Absence, Since: a.since, For: lasts})
				}
			}
		}
		ns.mu.Unlock()
	}
	return found
}

// HandedOver implements [Tracker.HandedOver].
func (m *replicaMonitor) HandedOver() []metasrv.RegionID {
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

// restartDiscount divides the time for which earlier processes of a node lacked a replica. This
// time counts less, because each process needs time to open its replicas. It must count, because a
// node that restarts again and again would never open them.
const restartDiscount = 10

// absentFor returns how long a node has lacked a replica, as of its last heartbeat. Pauses of this
// process don't count.
func (m *replicaMonitor) absentFor(a absence, lastBeat time.Time) time.Duration {
	if a.since.IsZero() {
		return 0
	}
	return max(m.pauses.elapsed(a.since, lastBeat), m.pauses.elapsed(a.first, lastBeat)/restartDiscount)
}

// UnledRegion is a region without a leader, although its leader's node sends heartbeats and has the
// replica.
type UnledRegion struct {
	Node    metasrv.NodeID
	Region  metasrv.RegionID
	Replica metasrv.ReplicaID
	// For is how long the node has failed to lead the region. The time starts again whenever the
	// node begins to lead another region, because a node that is told to lead thousands of regions
	// needs time.
	For time.Duration
	// Refusal is the error with which the node failed at the instruction, or "" if it has not
	// reported one.
	Refusal string
}

// Unled implements [Tracker.Unled].
func (m *replicaMonitor) Unled() []UnledRegion {
	var found []UnledRegion
	now, since := time.Now(), m.pauses.lastResume()
	for id, ns := range m.nodes.all {
		ns.mu.Lock()
		if !now.Before(m.liveness.failsAt(ns, since)) {
			ns.mu.Unlock()
			continue
		}
		for _, d := range ns.differences {
			for _, a := range d.absent {
				if a.Unled == 0 || a.since.IsZero() {
					continue
				}
				lasts := min(m.absentFor(a, ns.arrivals.lastBeat), m.pauses.elapsed(ns.lastPromotion, ns.arrivals.lastBeat))
				found = append(found, UnledRegion{id, a.Region, a.Replica, lasts, ns.persistentRefusal(a.Region, a.Replica)})
			}
		}
		ns.mu.Unlock()
	}
	return found
}

// notePromotions records when a node last began to lead a region that it was told to lead. h.mu is
// held.
func (ns *nodeState) notePromotions(was *difference, replicas reports, standings []Standing, arrived time.Time) {
	if was == nil {
		return
	}
	for _, a := range was.absent {
		if i, is := replicas.search(a.Region, a.Replica); is && a.Unled != 0 && standings[i] == Leading {
			ns.lastPromotion = arrived
		}
	}
}
