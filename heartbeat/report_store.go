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
	h := rs.nodes.get(node)
	if h == nil {
		return RegionReport{}, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	// Lists ask for the replicas of a node in order, so try the next report first.
	if next := h.found + 1; next < len(h.reports) && h.reports[next].Region == region && h.reports[next].Replica == replica {
		h.found = next
		return h.reports[next], true
	}
	i := h.reports.find(region, replica)
	if i < 0 {
		return RegionReport{}, false
	}
	h.found = i
	return h.reports[i], true
}

// AppendRegions implements [Tracker.AppendRegions].
func (rs *reportStore) AppendRegions(dst []RegionReport, node metasrv.NodeID) []RegionReport {
	h := rs.nodes.get(node)
	if h == nil {
		return dst
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return append(dst, h.reports...)
}

// Anomalies implements [Tracker.Anomalies].
func (rs *reportStore) Anomalies() Anomalies {
	var sum Anomalies
	for _, h := range rs.nodes.all {
		h.mu.Lock()
		sum.add(h.anomalies)
		h.mu.Unlock()
	}
	return sum
}

// replicas returns the number of replicas in the latest reports of a node.
func (rs *reportStore) replicas(id metasrv.NodeID) int {
	h := rs.nodes.get(id)
	if h == nil {
		return 0
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.reports)
}

// Has implements [Tracker.Has].
func (rs *reportStore) Has(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) bool {
	h := rs.nodes.get(node)
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.presumed && len(h.reports) == 0 {
		_, changed := h.dirty[region.Table()]
		return !changed
	}
	_, reported := h.reports.search(region, replica)
	return reported
}
