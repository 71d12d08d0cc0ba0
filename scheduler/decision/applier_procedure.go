package decision

import (
	"errors"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Begin makes a decision RUNNING. It is a part of the command that creates the procedure which
// executes the decision. It returns ErrDecisionNotAdmitted unless the decision waits for execution.
func Begin(tx state.Tx, r *storagepb.ProcedureRecord) error {
	d, err := Get(tx, r.Spec.DecisionId)
	if err != nil {
		return asError(err)
	}
	if before := d.State; before != metasrvpb.DecisionState_DECISION_STATE_ADMITTED {
		return metasrv.ErrDecisionNotAdmitted.With("decision %d can't be executed, because its state is %s", d.DecisionId, before)
	}
	d.State = metasrvpb.DecisionState_DECISION_STATE_RUNNING
	d.ProcedureId, d.StartedAtMs, d.Note = r.Id, r.StartedWallMs, ""
	put(tx, metasrvpb.DecisionState_DECISION_STATE_ADMITTED, d)
	return nil
}

// End gives a decision the outcome of its procedure. It is a part of the command that ends the
// procedure. If a person has cancelled the procedure, the decision is REJECTED.
func End(tx state.Tx, r *storagepb.ProcedureRecord) error {
	d, err := Get(tx, r.Spec.DecisionId)
	if errors.Is(err, metasrv.ErrDecisionNotFound) {
		return nil
	}
	if err != nil || d.State != metasrvpb.DecisionState_DECISION_STATE_RUNNING || d.ProcedureId != r.Id {
		return err
	}
	d.State, d.EndedAtMs, d.Note = metasrvpb.DecisionState_DECISION_STATE_DONE, r.EndedWallMs, ""
	if r.State != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		d.State, d.Note = metasrvpb.DecisionState_DECISION_STATE_FAILED, shorten(r.Error)
		if r.Cancelled {
			d.State = metasrvpb.DecisionState_DECISION_STATE_REJECTED
		}
	}
	put(tx, metasrvpb.DecisionState_DECISION_STATE_RUNNING, d)
	return nil
}

// shorten truncates a text, so that a decision stays small.
func shorten(text string) string {
	for i := range text {
		if i > MaxTextBytes {
			return text[:i] + "…"
		}
	}
	return text
}

// RestoreHook ends all open decisions of a restored or recovered state. They are based on a load
// and on regions that may have changed since.
func RestoreHook(tx state.Tx) error {
	if tx.ClusterVersion() < Since {
		return nil
	}
	var open []*metasrvpb.Decision
	for d, err := range Open(tx) {
		if err != nil {
			return err
		}
		open = append(open, d)
	}
	for _, d := range open {
		before := d.State
		d.State, d.AwaitsAcceptance = metasrvpb.DecisionState_DECISION_STATE_EXPIRED, false
		d.Note = "the state was restored or recovered while the decision was open"
		put(tx, before, d)
	}
	state.IDs.Raise(tx, sequenceKey, firstSequence)
	return nil
}
