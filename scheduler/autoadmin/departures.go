package autoadmin

import (
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
)

// departures records when decisions have moved replicas away from nodes.
type departures map[departure]time.Time

type departure struct {
	region metasrv.RegionID
	node   uint64
}

// add records a decision that is done.
func (all departures) add(d *metasrvpb.Decision) {
	key, at := departure{metasrv.RegionID(d.RegionId), d.FromNodeId}, time.UnixMilli(d.EndedAtMs)
	if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA && isLoadDriven(d) && at.After(all[key]) {
		all[key] = at
	}
}

// markRegions sets Region.Left, and forgets the departures that are too old.
func (all departures) markRegions(m *roundState, c *clusterModel) {
	for key, at := range all {
		if m.now.Sub(at).Abs() > balance.CooldownsUntilSettled*m.MoveCooldown() {
			delete(all, key)
		} else if i := c.regionIndex(key.region); i >= 0 {
			c.Regions[i].Left = append(c.Regions[i].Left, c.nodeIndex(metasrv.NodeID(key.node)))
		}
	}
}
