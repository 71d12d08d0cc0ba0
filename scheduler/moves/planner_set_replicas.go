package moves

import (
	"cmp"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// setReplicasPlanner adds or removes replicas until each region of a table has the wanted number.
type setReplicasPlanner struct{ replicaProgress }

func (p setReplicasPlanner) plan(d *Loop, obs *clusterSnapshot, r *storagepb.ProcedureRecord, running []*storagepb.ProcedureRecord) ([]proposal, error) {
	if isRollingBack(r) {
		return finishAfterSubprocedures(r, running), nil
	}
	if route, err := obs.Route(metasrv.TableID(r.Spec.TableId)); err != nil || route == nil {
		end := finalStepProposal(r, "the table was dropped")
		end.command.(*storagepb.StepProcedure).State = metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED
		return []proposal{end}, err
	}
	return d.planSubprocedures(p, obs, r, running)
}

func (setReplicasPlanner) replicasLeft(s *clusterSnapshot, spec *storagepb.ProcedureSpec) (int, error) {
	route, err := s.Route(metasrv.TableID(spec.TableId))
	left := 0
	for _, region := range route.GetRegions() {
		learners := 0
		for _, r := range region.Replicas {
			if r.Learner { // a learner is still being copied
				learners++
			}
		}
		have, want := len(region.Replicas), int(spec.Replicas)
		left += max(have-want, want-have+learners, 0)
	}
	return left, err
}

func (setReplicasPlanner) pendingRegions(s *clusterSnapshot, spec *storagepb.ProcedureSpec) (regions []metasrv.RegionID, waits bool, err error) {
	route, err := s.Route(metasrv.TableID(spec.TableId))
	for _, region := range route.GetRegions() {
		if len(region.Replicas) != int(spec.Replicas) {
			regions = append(regions, metasrv.RegionID(region.RegionId))
		}
	}
	return regions, false, err
}

func (setReplicasPlanner) nextSubprocedure(d *Loop, obs *clusterSnapshot, spec *storagepb.ProcedureSpec, region *storagepb.RegionRecord) (*storagepb.ProcedureSpec, uint64, error) {
	switch replicas := int(spec.Replicas); {
	case router.AwaitsRestore(region):
		return nil, 0, router.AwaitsRestoreError(metasrv.RegionID(region.RegionId))
	case len(region.Replicas) < replicas:
		if err := cmp.Or(obs.checkMovable(region), obs.checkCopySource(region)); err != nil {
			return nil, 0, err
		}
		to, err := d.reserveTargetNode(obs, region, 0, nil)
		return &storagepb.ProcedureSpec{
			Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA, RegionId: region.RegionId, TargetNodeId: to,
		}, 0, err
	case len(region.Replicas) > replicas:
		if best := obs.replicaToRemove(region); best != nil {
			return &storagepb.ProcedureSpec{
				Kind:     metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_REPLICA,
				RegionId: region.RegionId, NodeId: best.NodeId, ReplicaId: best.ReplicaId,
			}, 0, cmp.Or(obs.checkNotLastUnblocked(region, best), obs.checkReservedStops(region, best))
		}
	}
	return nil, 0, nil
}
