package nodes

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ReleaseDrops adds the held drops of ns for which there is evidence to out, for at most
// reconcile.MaxCompareTime. It reads the reports of other nodes, so no node's mutex may be held.
func (t *Table) ReleaseDrops(ns *State, rules reconcile.EvidenceRules, viewer state.Viewer, out *reconcile.Result) error {
	now := time.Now()
	ns.Lock()
	due, listedAt := ns.Comparison.DueDrops(now), ns.Comparison.ListedAt
	ns.Unlock()
	if len(due) == 0 || listedAt.IsZero() {
		return nil
	}
	// Nodes that were rolled back together return one by one. Their earlier reports don't count.
	view, reported := viewer.View(), t.reportsSince(slices.MaxFunc([]time.Time{listedAt, now.Add(-t.cfg.Lease())}, time.Time.Compare))
	for table, held := range due {
		if time.Since(now) >= reconcile.MaxCompareTime || len(out.Instructions) >= reconcile.MaxInstructions {
			break
		}
		if !rules.NeedsEvidence(view, table) { // the change feed tells only the nodes in the route
			ns.Lock()
			ns.MarkTableDirty(table)
			ns.Unlock()
			continue
		}
		missing, err := rules.MissingEvidence(view, held.Replicas, reported)
		if err != nil {
			return err
		}
		outdated := held.LacksForks(viewer.View(), rules) // this view is no older than the evidence
		ns.Lock()
		if outdated {
			ns.MarkTableDirty(table)
		} else {
			held.Release(missing, now, out)
		}
		ns.Unlock()
	}
	return nil
}

// reportsSince returns a lookup in the compared reports of the nodes that have confirmed them since
// the given time. It leaves out replicas whose logs have shrunk.
func (t *Table) reportsSince(since time.Time) reconcile.ReportLookup {
	return func(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) (reports.RegionReport, bool) {
		ns := t.Get(node)
		if ns == nil {
			return reports.RegionReport{}, false
		}
		ns.Lock()
		defer ns.Unlock()
		at, found := ns.Reports.Replicas.Search(region, replica)
		if !found || ns.Comparison.ListedAt.IsZero() || ns.Arrivals.LastValidBeat.Before(since) {
			return reports.RegionReport{}, false
		}
		return ns.Reports.Replicas[at], !ns.Comparison.IsRolledBack(region, replica)
	}
}
