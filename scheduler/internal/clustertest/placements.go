package clustertest

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// placementIndex indexes the replicas of one state version by node and by region. It is cached
// because tests send many heartbeats between state changes.
type placementIndex struct {
	view     state.View
	byNode   map[metasrv.NodeID][]heartbeat.Placement
	byRegion map[metasrv.RegionID][]heartbeat.Placement
}

// currentPlacements returns the replica placements of the current state, from the cache if
// possible.
func (c *Cluster) currentPlacements() (*placementIndex, error) {
	view := c.Node.View()
	if p := c.placementCache.Load(); p != nil && p.view == view {
		return p, nil
	}
	all := &placementIndex{view, map[metasrv.NodeID][]heartbeat.Placement{}, map[metasrv.RegionID][]heartbeat.Placement{}}
	if err := router.Placements(view, func(p heartbeat.Placement) {
		all.byNode[p.Node] = append(all.byNode[p.Node], p)
		all.byRegion[p.Report.Region] = append(all.byRegion[p.Report.Region], p)
	}); err != nil {
		return nil, err
	}
	c.placementCache.Store(all)
	return all, nil
}

// AddInSyncChanges simulates instant replication by adding in-sync set changes to req for the
// regions that its sender leads. Replicas on laggingNodes are reported as out of sync, and all
// others as in sync.
func (c *Cluster) AddInSyncChanges(req *metasrvpb.HeartbeatRequest, laggingNodes ...metasrv.NodeID) {
	placed, err := c.currentPlacements()
	if err != nil {
		c.t.Error(err)
		return
	}
	differs := func(p heartbeat.Placement) bool { return p.OutOfSync != slices.Contains(laggingNodes, p.Node) }
	for _, s := range req.RegionStats {
		if s.Role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
			continue
		}
		replicas := placed.byRegion[metasrv.RegionID(s.RegionId)]
		if !slices.ContainsFunc(replicas, differs) {
			continue
		}
		change := &metasrvpb.InSyncChange{RegionId: s.RegionId, ReplicaId: s.ReplicaId, LeaderEpoch: s.LeaderEpoch, ConfVersion: s.ConfVersion}
		for _, p := range replicas {
			if !slices.Contains(laggingNodes, p.Node) {
				change.InSyncReplicaIds = append(change.InSyncReplicaIds, uint64(p.Report.Replica))
			}
		}
		req.InSyncChanges = append(req.InSyncChanges, change)
	}
}
