package heartbeat

import (
	"maps"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
)

// Copies returns the incoming copies in the last reports of the nodes that have not failed.
func (t *Tracker) Copies(now time.Time) map[metasrv.NodeID]*nodehealth.Copies {
	found := map[metasrv.NodeID]*nodehealth.Copies{}
	for id, ns := range t.nodes.AllLocked {
		if ns.Reports.Copies != nil {
			found[id] = ns.Reports.Copies
		}
	}
	maps.DeleteFunc(found, func(id metasrv.NodeID, _ *nodehealth.Copies) bool { return t.HasFailed(id, now) })
	return found
}

// SetCopiesPerNode sets how many snapshots each node may send and receive at once. It is sent with
// the next heartbeat response.
func (t *Tracker) SetCopiesPerNode(copies uint32) { t.copyLimits.CopiesPerNode.Store(copies) }
