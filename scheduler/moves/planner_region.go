package moves

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// regionPlanner drives the procedures that change a single region. Package procedure chooses their
// steps.
type regionPlanner struct{}

func (regionPlanner) plan(d *Loop, obs *clusterSnapshot, r *storagepb.ProcedureRecord, _ []*storagepb.ProcedureRecord) ([]proposal, error) {
	region, err := obs.Region(metasrv.RegionID(r.Spec.RegionId))
	if err != nil {
		return nil, err
	}
	d.recordBlockedTarget(obs, r, region)
	v := obs.procedureView(region, d.withholdLeaseForTransfer(r, region))
	if v.Preload, err = d.advancePreload(obs, r, region); err != nil {
		return nil, err
	}
	report := v.Report
	v.Report = func(replica *storagepb.ReplicaRecord) procedure.Report {
		found := report(replica)
		if v.Shared {
			found.Stuck = d.Tracker.LastInstructionError(metasrv.NodeID(replica.NodeId), metasrv.ReplicaID(replica.ReplicaId))
		} else if replica.ReplicaId == r.TargetReplicaId {
			found.Stuck = d.stuckReason(obs, region, replica, true)
		}
		return found
	}
	if decision := procedure.Plan(r, v); decision.Step != nil && !obs.awaitsLeaderResponse(r, decision.Step, region, v) {
		return []proposal{stepProposal(r, decision.Step, v)}, nil
	}
	return nil, nil
}

// awaitsLeaderResponse reports whether step would remove an in-sync replica without a replacement,
// although the region leader has not responded since the step began. A leader that was cut off just
// before would be left with the only copy.
func (s *clusterSnapshot) awaitsLeaderResponse(
	r *storagepb.ProcedureRecord, step *storagepb.StepProcedure, region *storagepb.RegionRecord, v procedure.View,
) bool {
	removed := observed.Replica(region, step.GetChange().GetRemoveReplica().GetReplicaId())
	if r.Spec.Kind != metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_REPLICA || !removed.GetInSync() || v.Gone(removed) {
		return false
	}
	age := time.Duration(uint64(v.Now)-min(uint64(v.Now), r.StepSinceMs)) * time.Millisecond
	return !s.Tracker.HasRespondedSince(observed.LeaderNode(region), s.Now.Add(-age))
}

func (regionPlanner) replicasLeft(*clusterSnapshot, *storagepb.ProcedureSpec) (int, error) {
	return 0, nil
}

func (regionPlanner) progress(s *clusterSnapshot, r *storagepb.ProcedureRecord) (int, error) {
	switch r.Step {
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE, metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_DEMOTION:
		return 1000, nil
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_PROMOTION, metasrvpb.ProcedureStep_PROCEDURE_STEP_REMOVE:
		return 1001, nil
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_UNDO:
		return 1002, nil
	}
	region, err := s.Region(metasrv.RegionID(r.Spec.RegionId))
	if err != nil || region == nil {
		return 0, err
	}
	return int(s.copiedPermille(region, r.TargetReplicaId)), nil
}

func (regionPlanner) fillProgress(s *clusterSnapshot, r *storagepb.ProcedureRecord, p *metasrvpb.Procedure) error {
	region, err := s.Region(metasrv.RegionID(r.Spec.RegionId))
	if err != nil {
		return err
	}
	view := s.procedureView(region, false)
	view.Preload = s.preloadStatus(r, region)
	p.WaitingFor = s.appendLeaseExpiry(r, procedure.Plan(r, view).Waiting)
	lease := uint64(s.Tracker.Config().Lease.Milliseconds())
	switch r.Step {
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP:
		done := s.copiedPermille(region, r.TargetReplicaId)
		p.ProgressPermille = done * 9 / 10
		p.ExpectedEndMs = s.loop.etaEstimator.timeLeft(r.Id, uint64(r.Step), uint64(done), uint64(1000-done), p.StepAgeMs, lease)
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE, metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_DEMOTION:
		p.ProgressPermille, p.ExpectedEndMs = 900, remainingMs(lease, p.StepAgeMs)
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_PROMOTION, metasrvpb.ProcedureStep_PROCEDURE_STEP_REMOVE:
		p.ProgressPermille, p.ExpectedEndMs = 950, remainingMs(uint64(time.Second.Milliseconds()), p.StepAgeMs)
	}
	return nil
}
