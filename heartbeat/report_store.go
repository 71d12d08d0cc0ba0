package heartbeat

import (
	"github.com/metasrv/metasrv"
)

// reportStore records heartbeats, and returns the latest report of each replica.
type reportStore struct {
	cfg      *termConfig
	nodes    *nodeTable
	liveness *failureDetector
	counters *Counters
}

// Region implements [Tracker.Region].
func (rs *reportStore) Region(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) (RegionReport, bool) {
	ns := rs.nodes.get(node)
	if ns == nil {
		return RegionReport{}, false
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	// Try the report after the previous hit first, because list RPCs look up a node's replicas in
	// order.
	if next := ns.reportCursor + 1; next < len(ns.reports) && ns.reports[next].Region == region && ns.reports[next].Replica == replica {
		ns.reportCursor = next
		return ns.reports[next], true
	}
	i := ns.reports.find(region, replica)
	if i < 0 {
		return RegionReport{}, false
	}
	ns.reportCursor = i
	return ns.reports[i], true
}

// AppendRegions implements [Tracker.AppendRegions].
func (rs *reportStore) AppendRegions(dst []RegionReport, node metasrv.NodeID) []RegionReport {
	ns := rs.nodes.get(node)
	if ns == nil {
		return dst
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return append(dst, ns.reports...)
}

// Anomalies implements [Tracker.Anomalies].
func (rs *reportStore) Anomalies() Anomalies {
	var sum Anomalies
	for _, ns := range rs.nodes.all {
		ns.mu.Lock()
		sum.add(ns.anomalies)
		ns.mu.Unlock()
	}
	return sum
}

// replicaCount returns the number of replicas in the latest reports of a node.
func (rs *reportStore) replicaCount(id metasrv.NodeID) int {
	ns := rs.nodes.get(id)
	if ns == nil {
		return 0
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return len(ns.reports)
}

// HasReplica implements [Tracker.HasReplica].
func (rs *reportStore) HasReplica(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) bool {
	ns := rs.nodes.get(node)
	if ns == nil {
		return false
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if ns.digestOnly && len(ns.reports) == 0 {
		_, changed := ns.dirty[region.Table()]
		return !changed
	}
	_, reported := ns.reports.search(region, replica)
	_, mayBeRolledBack := ns.watermarks[replica]
	return reported && !mayBeRolledBack
}
