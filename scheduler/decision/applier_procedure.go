package decision

import (
	"errors"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// MarkRunning marks the decision executed by procedure r as RUNNING. It runs in the command that
// creates r. It returns ErrDecisionNotAdmitted unless the decision is ADMITTED.
func MarkRunning(tx state.Tx, r *storagepb.ProcedureRecord) error {
	d, err := Get(tx, r.Spec.DecisionId)
	if err != nil {
		return asCommandError(err)
	}
	if before := d.State; before != metasrvpb.DecisionState_DECISION_STATE_ADMITTED {
		return metasrv.ErrDecisionNotAdmitted.With("decision %d can't be executed, because its state is %s", d.DecisionId, before)
	}
	d.State = metasrvpb.DecisionState_DECISION_STATE_RUNNING
	d.ProcedureId, d.StartedAtMs, d.Note = r.Id, r.StartedWallMs, ""
	putDecision(tx, metasrvpb.DecisionState_DECISION_STATE_ADMITTED, d)
	return nil
}

// RecordOutcome records the outcome of procedure r in its decision. It runs in the command that
// finishes r. If an operator cancelled r, the decision becomes REJECTED.
func RecordOutcome(tx state.Tx, r *storagepb.ProcedureRecord) error {
	d, err := Get(tx, r.Spec.DecisionId)
	if errors.Is(err, metasrv.ErrDecisionNotFound) {
		return nil
	}
	if err != nil || d.State != metasrvpb.DecisionState_DECISION_STATE_RUNNING || d.ProcedureId != r.Id {
		return err
	}
	d.State, d.EndedAtMs, d.Note = metasrvpb.DecisionState_DECISION_STATE_DONE, r.EndedWallMs, ""
	if r.State != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		d.State, d.Note = metasrvpb.DecisionState_DECISION_STATE_FAILED, truncateText(r.Error)
		if r.Cancelled {
			d.State = metasrvpb.DecisionState_DECISION_STATE_REJECTED
		}
	}
	putDecision(tx, metasrvpb.DecisionState_DECISION_STATE_RUNNING, d)
	return nil
}

// truncateText truncates text to about MaxTextBytes, at a rune boundary.
func truncateText(text string) string {
	for i := range text {
		if i > MaxTextBytes {
			return text[:i] + "…"
		}
	}
	return text
}

// RestoreHook expires all open decisions after a restore or recovery, because the loads and regions
// that justified them may have changed.
func RestoreHook(tx state.Tx) error {
	if tx.ClusterVersion() < Since {
		return nil
	}
	var open []*metasrvpb.Decision
	for d, err := range OpenDecisions(tx) {
		if err != nil {
			return err
		}
		open = append(open, d)
	}
	for _, d := range open {
		before := d.State
		d.State, d.AwaitsAcceptance = metasrvpb.DecisionState_DECISION_STATE_EXPIRED, false
		d.Note = "the state was restored or recovered while the decision was open"
		putDecision(tx, before, d)
	}
	state.IDRate.AdvanceAfterRestore(tx, sequenceKey, firstSequence)
	return nil
}
