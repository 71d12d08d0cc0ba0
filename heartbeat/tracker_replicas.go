package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// MissingReplicas returns the leaders and in-sync replicas that are missing from their nodes. Lost,
// damaged, blocked and rolled-back replicas are included immediately, and others after one lease
// duration. Nodes that have sent no heartbeat in this term are skipped.
func (t *Tracker) MissingReplicas() []NodeAbsence { return t.listAbsent(false) }

// MissingOrUnopenedReplicas is like Tracker.MissingReplicas, but also includes replicas that a node
// has not opened since its first report, or has failed to open. These are listed immediately. Other
// replicas are listed after one lease duration, even while the metasrv leader is behind.
func (t *Tracker) MissingOrUnopenedReplicas() []NodeAbsence { return t.listAbsent(true) }

func (t *Tracker) listAbsent(unopened bool) []NodeAbsence {
	var found []NodeAbsence
	for id, ns := range t.nodes.AllLocked {
		found = append(found, ns.Comparison.MissingReplicas(id, t.observe(ns), unopened)...)
	}
	return found
}

// PendingPromotions returns the regions whose elected leaders have not started leading. It skips
// failed nodes, because they receive no instructions.
func (t *Tracker) PendingPromotions() []PendingPromotion {
	var found []PendingPromotion
	now, since := time.Now(), t.pauses.LastResume()
	for id, ns := range t.nodes.AllLocked {
		if now.Before(t.nodes.FailureDeadline(ns, since)) {
			found = append(found, ns.Comparison.PendingPromotions(id, t.observe(ns))...)
		}
	}
	return found
}

// PendingHandovers returns the regions with a leadership handover in progress, whose old leader
// replica is still reported by its node.
func (t *Tracker) PendingHandovers() []metasrv.RegionID {
	var found []metasrv.RegionID
	for _, ns := range t.nodes.AllLocked {
		found = append(found, ns.Comparison.PendingHandovers()...)
	}
	return found
}

// LastCopy returns the replaced replica that node has kept the longest, for lack of evidence. It
// skips tables that were dropped in v, of which a silent node doesn't learn.
func (t *Tracker) LastCopy(v state.View, rules EvidenceRules, node metasrv.NodeID) (oldest LastCopy) {
	ns := t.nodes.Get(node)
	if ns == nil {
		return oldest
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Comparison.OldestLastCopy(v, rules, t.cfg.Lease())
}

// observe returns the times by which the absences of a node are judged. The node is locked.
func (t *Tracker) observe(ns *nodes.State) reconcile.Observation {
	return reconcile.Observation{LastBeat: ns.Arrivals.LastBeat, Lease: t.cfg.Lease(), Pauses: t.pauses}
}
