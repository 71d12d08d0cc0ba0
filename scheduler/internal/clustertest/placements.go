package clustertest

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// placements has the replicas of one state. Simulated hours have many heartbeats and few commands.
type placements struct {
	view     state.View
	onNode   map[metasrv.NodeID][]heartbeat.Placement
	ofRegion map[metasrv.RegionID][]heartbeat.Placement
}

// placed returns the replicas of the current state.
func (c *Cluster) placed() (*placements, error) {
	view := c.Node.View()
	if p := c.cached.Load(); p != nil && p.view == view {
		return p, nil
	}
	all := &placements{view, map[metasrv.NodeID][]heartbeat.Placement{}, map[metasrv.RegionID][]heartbeat.Placement{}}
	if err := router.Placements(view, func(p heartbeat.Placement) {
		all.onNode[p.Node] = append(all.onNode[p.Node], p)
		all.ofRegion[p.Report.Region] = append(all.ofRegion[p.Report.Region], p)
	}); err != nil {
		return nil, err
	}
	c.cached.Store(all)
	return all, nil
}

// Replicate adds changes of in-sync sets to a report, for the regions that the datanode leads. The
// replicas on the datanodes in behind are not in sync. All others are, so a copy ends at once.
func (c *Cluster) Replicate(req *metasrvpb.HeartbeatRequest, behind ...metasrv.NodeID) {
	placed, err := c.placed()
	if err != nil {
		c.t.Error(err)
		return
	}
	differs := func(p heartbeat.Placement) bool { return p.OutOfSync != slices.Contains(behind, p.Node) }
	for _, s := range req.RegionStats {
		if s.Role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
			continue
		}
		replicas := placed.ofRegion[metasrv.RegionID(s.RegionId)]
		if !slices.ContainsFunc(replicas, differs) {
			continue
		}
		change := &metasrvpb.InSyncChange{RegionId: s.RegionId, ReplicaId: s.ReplicaId, LeaderEpoch: s.LeaderEpoch, ConfVersion: s.ConfVersion}
		for _, p := range replicas {
			if !slices.Contains(behind, p.Node) {
				change.InSyncReplicaIds = append(change.InSyncReplicaIds, uint64(p.Report.Replica))
			}
		}
		req.InSyncChanges = append(req.InSyncChanges, change)
	}
}
