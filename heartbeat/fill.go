package heartbeat

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// recordFills replaces the node's fill reports. They count only together with the reports of their
// sources, so a heartbeat without stats leaves none.
func (ns *nodeState) recordFills(fills []*metasrvpb.FillReport, hasStats bool) {
	if ns.fills = nil; len(fills) == 0 || !hasStats {
		return
	}
	ns.fills = make(map[metasrv.ReplicaID]*metasrvpb.FillReport, len(fills))
	for _, f := range fills {
		ns.fills[metasrv.ReplicaID(f.GetReplicaId())] = f
	}
}

// Fill returns the progress of a replica that a node is filling for a split, a merge or a
// truncation, or nil. The caller must not modify it.
func (t *Tracker) Fill(node metasrv.NodeID, replica metasrv.ReplicaID) *metasrvpb.FillReport {
	ns := t.reports.nodes.get(node)
	if ns == nil {
		return nil
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.fills[replica]
}
