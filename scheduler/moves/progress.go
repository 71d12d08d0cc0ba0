package moves

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// Progress returns a function that adds the progress of a running procedure to its API form.
func (d *Loop) Progress(ctx context.Context, view state.View) func(*storagepb.ProcedureRecord, *metasrvpb.Procedure) error {
	return d.observe(ctx, view, nil).showProgress
}

// showProgress sets the progress of a running procedure. It also sets the expected end if an
// estimate is possible.
func (s *planner) showProgress(r *storagepb.ProcedureRecord, p *metasrvpb.Procedure) error {
	now := uint64(s.loop.Now())
	p.AgeMs, p.StepAgeMs = now-min(now, r.CreatedAtMs), now-min(now, r.StepSinceMs)
	if wall := s.Now.UnixMilli(); r.StartedWallMs > 0 && wall > r.StartedWallMs {
		// A new metasrv leader continues from the time of the last command, which may be days old.
		p.AgeMs = max(p.AgeMs, uint64(wall-r.StartedWallMs))
	}
	if r.StepTimeoutMs > p.StepAgeMs {
		p.StepTimeoutMs = r.StepTimeoutMs - p.StepAgeMs
	}
	if control.Quarantined(s.View) {
		p.WaitingFor = "the end of the quarantine; see: metactl quarantine show"
		return nil
	}
	if r.Spec.RegionId == 0 {
		return s.showMoves(r, p)
	}
	region, err := s.Region(metasrv.RegionID(r.Spec.RegionId))
	if err != nil {
		return err
	}
	view := s.procedure(region, false)
	p.WaitingFor = s.withLease(r, procedure.Plan(r, view).Waiting)
	lease := uint64(s.Tracker.Config().Lease.Milliseconds())
	switch r.Step {
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP:
		done := s.copied(region, r.TargetReplicaId)
		p.ProgressPermille = done * 9 / 10
		p.ExpectedEndMs = s.loop.forecasts.end(r.Id, uint64(r.Step), uint64(done), uint64(1000-done), p.StepAgeMs, lease)
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE, metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_DEMOTION:
		p.ProgressPermille, p.ExpectedEndMs = 900, remaining(lease, p.StepAgeMs)
	case metasrvpb.ProcedureStep_PROCEDURE_STEP_AWAIT_PROMOTION, metasrvpb.ProcedureStep_PROCEDURE_STEP_REMOVE:
		p.ProgressPermille, p.ExpectedEndMs = 950, remaining(uint64(time.Second.Milliseconds()), p.StepAgeMs)
	}
	return nil
}

// copied returns which part of a region a new replica has, in thousandths below 1000. It compares
// the sizes that the two nodes report.
func (s *planner) copied(region *storagepb.RegionRecord, replica uint64) uint32 {
	var have, all uint64
	for _, r := range region.GetReplicas() {
		report, _ := s.Tracker.Region(metasrv.NodeID(r.NodeId), metasrv.RegionID(region.RegionId), metasrv.ReplicaID(r.ReplicaId))
		switch r.ReplicaId {
		case replica:
			have = max(report.Size, report.Rows)
		case region.LeaderReplicaId:
			all = max(report.Size, report.Rows)
		}
	}
	if all == 0 {
		return 0
	}
	return uint32(min(999, have*1000/all))
}

// showMoves sets the progress of a procedure that moves several replicas.
func (s *planner) showMoves(r *storagepb.ProcedureRecord, p *metasrvpb.Procedure) error {
	left, err := s.toMove(r.Spec)
	if err != nil {
		return err
	}
	p.WaitingFor = s.withLease(r, s.movesWaitFor(r, left))
	total := max(int(r.Total), left)
	if done := total - left; total > 0 {
		p.ProgressPermille = uint32(done * 1000 / total)
		if _, waits := s.loop.waits.Load(r.Id); !waits {
			p.ExpectedEndMs = s.loop.forecasts.end(r.Id, uint64(r.Step), uint64(done), uint64(left), p.AgeMs, 0)
		}
	}
	return nil
}

// withLease adds the end of a lease to the text, if the procedure waits for that lease.
func (s *planner) withLease(r *storagepb.ProcedureRecord, waitingFor string) string {
	var w heartbeat.LeaseWait
	waits := false
	if region, err := s.Region(metasrv.RegionID(r.Spec.RegionId)); err == nil && region != nil {
		w, waits = s.LeaseWait(region)
	} else if r.Spec.NodeId != 0 {
		w, waits = s.Tracker.WaitFor(metasrv.NodeID(r.Spec.NodeId), 0, s.Now)
	}
	if !waits {
		return waitingFor
	}
	return fmt.Sprintf("%s; the last lease of node %d ends at %s", waitingFor, w.Node, observed.ClockTime(w.Until, s.Now))
}

// plural returns a number with its noun, in the plural unless the number is 1.
func plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
