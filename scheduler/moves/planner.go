package moves

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// planner plans the steps and reports the progress of one kind of procedure.
type planner interface {
	// plan returns the next commands of procedure r. running lists all running procedures.
	plan(d *Loop, obs *clusterSnapshot, r *storagepb.ProcedureRecord, running []*storagepb.ProcedureRecord) ([]proposal, error)
	// replicasLeft returns how many replicas a procedure still has to move. It returns 0 for a
	// procedure that changes a single region.
	replicasLeft(s *clusterSnapshot, spec *storagepb.ProcedureSpec) (int, error)
	// progress returns an opaque number that increases as r advances. It is used to detect stalls.
	progress(s *clusterSnapshot, r *storagepb.ProcedureRecord) (int, error)
	// fillProgress fills in p's progress, estimated remaining time and wait reason.
	fillProgress(s *clusterSnapshot, r *storagepb.ProcedureRecord, p *metasrvpb.Procedure) error
}

// multiRegionPlanners maps each kind of multi-region procedure to its planner.
var multiRegionPlanners = map[metasrvpb.ProcedureKind]planner{
	metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE:     drainPlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_NODE:    removeNodePlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_SET_REPLICAS:   setReplicasPlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_SPLIT_REGION:   repartitionPlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_MERGE_REGIONS:  repartitionPlanner{},
	metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE: repartitionPlanner{},
}

func plannerOf(spec *storagepb.ProcedureSpec) planner {
	if p, ok := multiRegionPlanners[spec.Kind]; ok {
		return p
	}
	return regionPlanner{}
}

// replicaProgress is embedded by the planners that measure progress in moved replicas.
type replicaProgress struct{}

// progressPerMove is the progress value of one completed move. It must exceed any result of
// regionPlanner.progress, so that finishing a move always counts as progress.
const progressPerMove = 2000

func (replicaProgress) progress(s *clusterSnapshot, r *storagepb.ProcedureRecord) (int, error) {
	left, err := plannerOf(r.Spec).replicasLeft(s, r.Spec)
	return -left * progressPerMove, err
}

func (replicaProgress) fillProgress(s *clusterSnapshot, r *storagepb.ProcedureRecord, p *metasrvpb.Procedure) error {
	left, err := plannerOf(r.Spec).replicasLeft(s, r.Spec)
	if err != nil {
		return err
	}
	p.WaitingFor = s.appendLeaseExpiry(r, s.describeWait(r, left))
	total := max(int(r.Total), left)
	if done := total - left; total > 0 {
		p.ProgressPermille = uint32(done * 1000 / total)
		if _, waits := s.loop.waitReasons.Load(r.Id); !waits {
			p.ExpectedEndMs = s.loop.etaEstimator.timeLeft(r.Id, uint64(r.Step), uint64(done), uint64(left), p.AgeMs, 0)
		}
	}
	return nil
}
