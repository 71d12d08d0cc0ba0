package moves

import (
	"context"
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// replicaToRemove returns the replica of a region that can best be removed. It never returns the
// region leader. The order is:
//
//  1. lost replicas, and replicas of removed nodes
//  2. replicas on down nodes
//  3. replicas that are blocked or not in sync
//  4. replicas on draining or drained nodes, and on nodes that lack a required ability
//  5. replicas whose removal leaves the fewest constraint violations
func (s *clusterSnapshot) replicaToRemove(region *storagepb.RegionRecord) *storagepb.ReplicaRecord {
	var best *storagepb.ReplicaRecord
	harm := s.violationsAfterRemoval(region)
	need := func(r *storagepb.ReplicaRecord) int {
		node := s.Node(metasrv.NodeID(r.NodeId))
		switch {
		case s.HasStorageChanged(r) || !node.Registered:
			return 0
		case node.Down:
			return 1
		case !r.CountsAsInSync(), s.IsBlocked(r):
			return 2
		case node.Draining, s.checkAbilities(region, r.NodeId) != nil:
			return 3
		}
		return 4 + int(harm[r.NodeId])
	}
	for _, r := range region.Replicas {
		if r.ReplicaId != region.LeaderReplicaId && (best == nil || need(r) <= need(best)) {
			best = r
		}
	}
	return best
}

// violationsAfterRemoval maps each node of region to the constraints that would be violated if its
// replica were removed. It returns nil after an error.
func (s *clusterSnapshot) violationsAfterRemoval(region *storagepb.RegionRecord) map[uint64]placement.Constraints {
	c, err := s.newPlacementChecker(region)
	if err != nil {
		return nil
	}
	harm := map[uint64]placement.Constraints{}
	for i, position := range c.region.Replicas {
		without := c.region
		without.Replicas = slices.Delete(slices.Clone(without.Replicas), i, i+1)
		harm[uint64(c.nodes[position].ID)] = c.Violations(&without)
	}
	return harm
}

// confirmRemainingCopies probes the nodes of the copies that a removal would leave. It returns
// ErrLastReplica if those that respond are fewer than the table's minimum of in-sync replicas.
// Without a minimum, the procedure itself waits for the region leader.
func (s *clusterSnapshot) confirmRemainingCopies(ctx context.Context, removal *storagepb.ProcedureSpec) error {
	id := metasrv.RegionID(removal.RegionId)
	region, err := s.requireRegion(removal.RegionId)
	if err != nil {
		return err
	}
	needed := int(router.Stored(s.View, id.Table()).MinInSync().Replicas)
	if needed <= 1 || !s.isCopy(region, observed.Replica(region, removal.ReplicaId)) {
		return nil
	}
	var remaining []metasrv.NodeID
	for _, r := range region.Replicas {
		if r.ReplicaId != removal.ReplicaId && s.isCopy(region, r) {
			remaining = append(remaining, metasrv.NodeID(r.NodeId))
		}
	}
	if silent := s.Tracker.AwaitResponses(ctx, remaining); len(silent) > 0 && len(remaining)-len(silent) < needed {
		return metasrv.ErrLastReplica.With("region %s would refuse writes, because its table requires %d in-sync replicas, and node %d doesn't respond",
			id, needed, silent[0])
	}
	return nil
}
