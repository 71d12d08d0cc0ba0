package moves

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// drainPlanner moves all replicas off a node, with one subprocedure per leader transfer or
// replica migration.
type drainPlanner struct{ replicaProgress }

func (p drainPlanner) plan(d *Loop, obs *clusterSnapshot, r *storagepb.ProcedureRecord, running []*storagepb.ProcedureRecord) ([]proposal, error) {
	if isRollingBack(r) {
		return finishAfterSubprocedures(r, running), nil
	}
	return d.planSubprocedures(p, obs, r, running)
}

func (drainPlanner) replicasLeft(s *clusterSnapshot, spec *storagepb.ProcedureSpec) (int, error) {
	return s.countReplicasOn(spec.NodeId)
}

// pendingRegions returns the regions on the draining node. Regions that it leads come first,
// because leader transfers are fast.
func (drainPlanner) pendingRegions(s *clusterSnapshot, spec *storagepb.ProcedureSpec) (regions []metasrv.RegionID, waits bool, err error) {
	led := map[metasrv.RegionID]bool{}
	waits, err = router.EachRegionOnNode(s.View, metasrv.NodeID(spec.NodeId), func(_ *storagepb.RouteRecord, region *storagepb.RegionRecord) bool {
		id := metasrv.RegionID(region.RegionId)
		regions, led[id] = append(regions, id), uint64(observed.LeaderNode(region)) == spec.NodeId
		return true
	})
	slices.SortStableFunc(regions, func(a, b metasrv.RegionID) int {
		if led[a] == led[b] {
			return cmp.Compare(a, b)
		}
		if led[a] {
			return -1
		}
		return 1
	})
	return regions, waits, err
}

func (drainPlanner) nextSubprocedure(d *Loop, obs *clusterSnapshot, spec *storagepb.ProcedureSpec, region *storagepb.RegionRecord) (*storagepb.ProcedureSpec, uint64, error) {
	source := observed.ReplicaOn(region, spec.NodeId)
	if source == nil {
		return nil, 0, nil
	}
	if err := obs.checkMovable(region); err != nil {
		return nil, 0, err
	}
	if source.ReplicaId == region.LeaderReplicaId && !region.Demoting {
		next := obs.chooseNextLeader(region)
		if next != nil && !obs.Node(metasrv.NodeID(next.NodeId)).Draining {
			return &storagepb.ProcedureSpec{
				Kind:     metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER,
				RegionId: region.RegionId, NodeId: spec.NodeId, ReplicaId: source.ReplicaId, TargetNodeId: next.NodeId,
			}, next.ReplicaId, nil
		}
	}
	if err := obs.checkCopySource(region); err != nil && obs.SharedStore(region) == 0 {
		return nil, 0, err
	}
	if err := d.checkMoveIsDue(obs, region, source); err != nil {
		return nil, 0, err
	}
	if err := obs.checkPreloadIsDue(region); err != nil {
		return nil, 0, err
	}
	to, err := d.reserveTargetNode(obs, region, spec.NodeId, nil)
	return &storagepb.ProcedureSpec{
		Kind:     metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION,
		RegionId: region.RegionId, NodeId: spec.NodeId, ReplicaId: source.ReplicaId, TargetNodeId: to,
	}, 0, err
}

// lastCopyWait describes the last copies of rows that may be on the node of a drain, or returns "".
// The drain waits for them, because operators wipe a drained disk.
func (s *clusterSnapshot) lastCopyWait(spec *storagepb.ProcedureSpec) string {
	if spec.Kind != metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE {
		return ""
	}
	id := metasrv.NodeID(spec.NodeId)
	switch kept := s.Tracker.LastCopy(s.View, router.Rules{}, id).Region; {
	case kept != 0:
		return fmt.Sprintf("the drop of what may be the last copy of region %s; see: metactl status", kept)
	case s.Tracker.HasRollbackFolders(id):
		return "an operator to move or delete the node's rollback folders; see: metactl status"
	}
	return ""
}
