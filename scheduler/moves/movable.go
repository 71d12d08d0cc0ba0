package moves

import (
	"errors"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/plural"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// checkMovable returns an error if procedures can't change region's leader or replicas.
//
// It returns ErrNodeKeepsNoLease if the leader's node uses no leases, because such a leader can't
// be fenced. The same applies to a node in a self-replicating group. It also fails if the region
// still awaits reconciliation after a restore.
func (s *clusterSnapshot) checkMovable(region *storagepb.RegionRecord) error {
	id := metasrv.RegionID(region.RegionId)
	if router.AwaitsRestore(region) {
		return router.AwaitsRestoreError(id)
	}
	for _, leader := range region.Replicas {
		if leader.ReplicaId != region.LeaderReplicaId {
			continue
		}
		current, ok := heartbeat.Registration(s.View, metasrv.NodeID(leader.NodeId))
		switch {
		case !ok || current.KeepsLeases || router.Lost(leader, current, ok):
		case current.Group != "":
			return metasrv.ErrNodeKeepsNoLease.With("region %s is led on node %d of group %q, whose nodes replicate it by their own means: "+
				"to have another node write, use metactl group elect", id, leader.NodeId, current.Group)
		default:
			return metasrv.ErrNodeKeepsNoLease.With(
				"region %s is led on node %d, which keeps no leases: it would acknowledge writes whatever is decided elsewhere", id, leader.NodeId)
		}
	}
	return nil
}

// checkCopySource returns an error if a region has no leader from which a new replica could copy.
func (s *clusterSnapshot) checkCopySource(region *storagepb.RegionRecord) error {
	if s.HasCopySource(region) {
		return nil
	}
	return fmt.Errorf("region %s has no leader that could fill a new replica", metasrv.RegionID(region.RegionId))
}

// checkDrainable returns ErrNodeKeepsNoLease if the given node hosts replicas that can never be
// moved.
func (s *clusterSnapshot) checkDrainable(node metasrv.NodeID) error {
	var first error
	total := 0
	_, err := router.EachRegionOnNode(s.View, node, func(_ *storagepb.RouteRecord, region *storagepb.RegionRecord) bool {
		if err := s.checkMovable(region); errors.Is(err, metasrv.ErrNodeKeepsNoLease) {
			if total++; first == nil {
				first = err
			}
		}
		return true
	})
	switch {
	case err != nil:
		return err
	case total == 0:
		return nil
	}
	advice := "drop their tables, or restart the nodes that lead them with a version that keeps leases"
	if current, _ := heartbeat.Registration(s.View, node); current.Group != "" {
		advice = fmt.Sprintf("have another node write, stop this one and, when it is down, forget it with: metactl node remove %d --force", node)
	}
	return metasrv.ErrNodeKeepsNoLease.With("node %d has replicas of %s that can't be moved: %v; %s", node, plural.Count(total, "region"), first, advice)
}
