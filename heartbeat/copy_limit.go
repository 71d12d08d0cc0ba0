package heartbeat

import (
	"maps"

	"github.com/metasrv/metasrv"
)

// copyLimits has the arguments of LimitCopies. It is never modified.
type copyLimits struct {
	byNode map[metasrv.NodeID]uint64
	others uint64
}

// LimitCopies sets how many bytes per second each node may send to fill new replicas. others is the
// limit of the nodes that are not in byNode. 0 means no limit. The call replaces all earlier
// limits, and each node gets its limit with the next answer. The caller keeps byNode.
func (t *Tracker) LimitCopies(byNode map[metasrv.NodeID]uint64, others uint64) {
	if was := t.copyLimits.Load(); was != nil && was.others == others && maps.Equal(was.byNode, byNode) {
		return
	}
	t.copyLimits.Store(&copyLimits{byNode: maps.Clone(byNode), others: others})
}

// CopyLimit returns the limit that LimitCopies has set for a node, in bytes per second, or 0.
func (t *Tracker) CopyLimit(node metasrv.NodeID) uint64 {
	limits := t.copyLimits.Load()
	if limits == nil {
		return 0
	}
	if limit, ok := limits.byNode[node]; ok {
		return limit
	}
	return limits.others
}
