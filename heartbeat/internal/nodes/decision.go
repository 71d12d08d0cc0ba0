package nodes

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Reconciler compares a node's reports with the replicated state, and grants the node's lease.
type Reconciler struct {
	cfg     *timing.TermConfig
	records *registry.RecordCache
	table   *Table

	FullReports fullReportLimiter
}

// NewReconciler returns the reconciler for the nodes in table.
func NewReconciler(table *Table, records *registry.RecordCache) *Reconciler {
	return &Reconciler{cfg: table.cfg, records: records, table: table}
}

// Decide compares the node's dirty tables with the replicated state, and grants a lease. It holds
// the node's mutex throughout.
//
// barrierView must come from a read barrier that began after the heartbeat arrived, and the
// dispatcher must have caught up to it. The dispatcher may also have marked tables dirty for later
// changes, so the member's current state is used if it is newer.
//
// If reconcile.MaxCompareTime expires, the result is marked unfinished and grants nothing. To
// continue, call again and pass that result in the last argument. On the first call, pass a result
// with only the lease duration set.
func (rc *Reconciler) Decide(
	s *Stream, rules reconcile.Rules, viewer state.Viewer, barrierView state.View, b HeartbeatSummary, before reconcile.Result,
) (reconcile.Result, error) {
	ns := s.Node
	ns.Lock()
	defer ns.Unlock()
	if err := ns.checkStreamIsCurrent(s); err != nil {
		return reconcile.Result{}, err
	}
	view := viewer.View()
	if barrierView.Revision() > view.Revision() {
		view = barrierView
	}
	record, err := rc.records.Get(view, s.ID)
	if err != nil {
		return reconcile.Result{}, err
	}
	if current := metasrv.Incarnation(record.Incarnation); current > s.Incarnation {
		return reconcile.Result{}, registry.StaleIncarnationError(s.ID, s.Incarnation, current)
	}
	reporter := reconcile.Reporter{
		Node: s.ID, StorageGeneration: record.StorageGeneration, KeepsLeases: registry.UsesRegionLeases(record),
		SharedStore: metasrv.StoreID(record.Info.GetSharedStoreId()),
	}
	out := before
	out.Lease = rc.cfg.CapLease(out.Lease)
	out.Unfinished = false
	matches := ns.Comparison.CheckDigest(reporter, b.DigestOnly, b.NodeDigest)
	if b.DigestOnly {
		if out.Granted = matches; out.Granted {
			out.DigestOnly = true
			rc.table.Counters.Presumed.Add(1)
			out.WantsFullReport = rc.FullReports.Allow(b.Arrived, ns.Comparison.ExpectedReplicas()*rc.cfg.Slowdown())
			rc.grantLease(ns, b, out.Lease)
		}
		return out, nil
	}
	if err := ns.Comparison.CompareTables(rules, view, reporter, b.Arrived, &out); err != nil {
		return reconcile.Result{}, err
	}
	if out.Unfinished {
		return out, nil
	}
	out.Instructions = ns.Comparison.PendingInstructions()
	if b.HasAllReplicas {
		ns.Comparison.RecordListed(b.Arrived)
	}
	if reporter.KeepsLeases && b.DigestMatches {
		out.Granted = true
		rc.table.Counters.Grants.Add(1)
		out.Ungranted = rc.grantLease(ns, b, out.Lease)
	}
	return out, nil
}

// grantLease records a lease for heartbeat b, and returns the reported region leaders that the
// lease doesn't cover.
//
// The node must be locked from before the comparison until grantLease returns. So a concurrent
// Tracker.WithholdLease either excludes its region from the lease, or sees the lease's expiry.
func (rc *Reconciler) grantLease(ns *State, b HeartbeatSummary, lease time.Duration) []*metasrvpb.ReplicaRef {
	ungranted := ns.Comparison.DeniedLeaders()
	refused := len(ungranted)
	for region := range ns.Leases.WithheldRegions() {
		for _, r := range ns.Reports.Replicas.ForRegion(region) {
			if r.Leads() {
				ungranted = append(ungranted, reconcile.ReplicaRef(r))
			}
		}
	}
	rc.table.Counters.Refused.Add(uint64(refused))
	rc.table.Counters.Withheld.Add(uint64(len(ungranted) - refused))
	ns.Leases.Grant(b.Sequence, b.Arrived, lease)
	return ungranted
}

// FullReportRate limits the full reports that the metasrv leader requests, in replicas per second.
// The rate falls in proportion while heartbeats are slowed down.
const FullReportRate = 250_000

// fullReportLimiter limits the rate at which nodes are asked for full reports.
type fullReportLimiter struct {
	mu   sync.Mutex
	next time.Time // the earliest time for the next request
}

// Allow reports whether a node with the given number of replicas may be asked for a full report
// now. The limit keeps simultaneous full reports from overloading a new metasrv leader.
func (l *fullReportLimiter) Allow(now time.Time, replicas int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Before(l.next) {
		return false
	}
	l.next = now.Add(time.Duration(replicas) * time.Second / FullReportRate)
	return true
}
