package heartbeat

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/internal/nodehealth"
)

// BlockedReplicas returns the blocked replicas in the last reports of the nodes that have not
// failed. Some may have left their regions.
func (t *Tracker) BlockedReplicas(now time.Time) map[metasrv.NodeID]nodehealth.BlockedReplicas {
	found := map[metasrv.NodeID]nodehealth.BlockedReplicas{}
	for id, ns := range t.nodes.AllLocked {
		if len(ns.Reports.Blocked) > 0 {
			found[id] = ns.Reports.Blocked
		}
	}
	maps.DeleteFunc(found, func(id metasrv.NodeID, _ nodehealth.BlockedReplicas) bool { return t.HasFailed(id, now) })
	return found
}

// StrandedReplicas returns the replicas that can't leave a damaged storage engine, on the nodes
// that have not failed. They are sorted by region.
func (t *Tracker) StrandedReplicas(now time.Time) (found []DamagedReplica) {
	for id, ns := range t.nodes.AllLocked {
		for _, r := range ns.Reports.Stranded {
			found = append(found, DamagedReplica{Node: id, Region: metasrv.RegionID(r.GetRegionId()), Cause: fmt.Sprintf("%.300s", r.GetCause())})
		}
	}
	found = slices.DeleteFunc(found, func(r DamagedReplica) bool { return t.HasFailed(r.Node, now) })
	slices.SortFunc(found, func(a, b DamagedReplica) int { return cmp.Compare(a.Region, b.Region) })
	return found
}

// IsBlocked reports whether the last report of a node lists a replica as blocked.
func (t *Tracker) IsBlocked(node metasrv.NodeID, replica metasrv.ReplicaID) (blocked bool) {
	t.nodes.Update(node, func(ns *nodes.State) { _, blocked = ns.Reports.Blocked[replica] })
	return blocked
}

// Program returns what the current process of a node runs. Unlike the node's record, it doesn't
// depend on the cluster version.
func (t *Tracker) Program(node metasrv.NodeID) (p nodehealth.Program) {
	t.nodes.Update(node, func(ns *nodes.State) { p = ns.Reports.Program })
	return p
}

// BlockedOpenings returns the shared regions that programs have failed to open in this term.
func (t *Tracker) BlockedOpenings() *nodehealth.BlockedOpenings { return &t.openings }
