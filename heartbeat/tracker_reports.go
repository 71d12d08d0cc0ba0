package heartbeat

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Region returns the node's latest report of the given replica, or false if there is none.
func (t *Tracker) Region(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) (RegionReport, bool) {
	ns := t.nodes.Get(node)
	if ns == nil {
		return RegionReport{}, false
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Reports.Lookup(region, replica)
}

// AppendRegions appends the latest reports of a node to dst, sorted by region, and returns the
// result.
func (t *Tracker) AppendRegions(dst []RegionReport, node metasrv.NodeID) []RegionReport {
	ns := t.nodes.Get(node)
	if ns == nil {
		return dst
	}
	ns.Lock()
	defer ns.Unlock()
	return append(dst, ns.Reports.Replicas...)
}

// HasReplica reports whether the node's current process has confirmed the given replica in this
// term, either by reporting it or by a matching digest. Its log must not have shrunk.
func (t *Tracker) HasReplica(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) bool {
	ns := t.nodes.Get(node)
	if ns == nil {
		return false
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Comparison.HasReplica(region, replica)
}

// replicaCount returns the number of replicas in the latest reports of a node.
func (t *Tracker) replicaCount(id metasrv.NodeID) int {
	ns := t.nodes.Get(id)
	if ns == nil {
		return 0
	}
	ns.Lock()
	defer ns.Unlock()
	return len(ns.Reports.Replicas)
}

// Anomalies returns the counts of irregular heartbeats, summed over all nodes.
func (t *Tracker) Anomalies() Anomalies {
	var sum Anomalies
	for _, ns := range t.nodes.AllLocked {
		reports.AddAnomalies(&sum, ns.Reports.Anomalies)
	}
	return sum
}

// Fill returns the progress of a replica that a node is filling for a split, a merge or a
// truncation, or nil. The caller must not modify it.
func (t *Tracker) Fill(node metasrv.NodeID, replica metasrv.ReplicaID) *metasrvpb.FillReport {
	ns := t.nodes.Get(node)
	if ns == nil {
		return nil
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Reports.Fills[replica]
}

// DamagedReplicas returns the damaged replicas in the last reports of all nodes. Some may have left
// their regions.
func (t *Tracker) DamagedReplicas() map[metasrv.ReplicaID]DamagedReplica {
	found := map[metasrv.ReplicaID]DamagedReplica{}
	for node, ns := range t.nodes.AllLocked {
		for id, d := range ns.Reports.Damaged {
			d.Node = node
			found[id] = d
		}
	}
	return found
}

// FullNodes returns the nodes whose latest report has NodeStat.disk_full, in ascending order.
func (t *Tracker) FullNodes() (full []metasrv.NodeID) {
	for id, ns := range t.nodes.AllLocked {
		if ns.Reports.Load.Stat.GetDiskFull() {
			full = append(full, id)
		}
	}
	slices.Sort(full)
	return full
}

// HasRollbackFolders reports whether a node's last report had rollback folders. Like a LastCopy,
// they may have the only copy of acknowledged rows.
func (t *Tracker) HasRollbackFolders(node metasrv.NodeID) bool {
	ns := t.nodes.Get(node)
	if ns == nil {
		return false
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Reports.Load.Stat.GetRollbacks() > 0
}

// TakeNodeUnits returns and resets the capacity units that each datanode has served since the last
// call. It skips datanodes without a new report. A process's first report is not counted, because
// it may cover an earlier period.
func (t *Tracker) TakeNodeUnits() []NodeUnits {
	all := make([]NodeUnits, 0, t.nodes.Len())
	for id, ns := range t.nodes.AllLocked {
		if units, reported := ns.Reports.TakeNodeUnits(id); reported && !ns.Frontend {
			all = append(all, units)
		}
	}
	return all
}

// TakeRegionUnits appends the capacity units served by each of the node's replicas to dst, sorted
// by region, and resets the counters. A replica's first report is not counted. It appends nothing
// unless the node's last report is newer than the given time.
func (t *Tracker) TakeRegionUnits(dst []RegionUnits, node metasrv.NodeID, since time.Time) []RegionUnits {
	ns := t.nodes.Get(node)
	if ns == nil {
		return dst
	}
	ns.Lock()
	defer ns.Unlock()
	return ns.Reports.TakeRegionUnits(dst, since)
}

// SampleRegions returns the load of each given region since the last call. regions must be sorted.
// A region has rates only if the previous call included it too. SampleRegions and TakeRegionUnits
// don't affect each other.
//
// A region's read rate is the sum over its replicas, and its write rate is their maximum.
func (t *Tracker) SampleRegions(regions []metasrv.RegionID) []RegionRates {
	rates := make([]RegionRates, len(regions))
	for _, ns := range t.nodes.List() {
		ns.Lock()
		ns.Reports.SampleRegions(regions, rates)
		ns.Unlock()
	}
	return rates
}
