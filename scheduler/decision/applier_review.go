package decision

import (
	"errors"
	"fmt"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// reviewDecision approves or rejects a decision. Repeating the same verdict is a no-op. It returns
// ErrDecisionEnded if the decision can't be reviewed any more.
func reviewDecision(tx state.Tx, cmd *storagepb.ReviewDecision) (*storagepb.RecordDecisionsResult, error) {
	if n := len(cmd.Reviewer); n == 0 || n > MaxTextBytes {
		return nil, metasrv.InvalidArgument("reviewer", "has %d bytes, but must have 1 to %d: name who reviews the decision", n, MaxTextBytes)
	}
	if n := len(cmd.Review); n > MaxTextBytes {
		return nil, metasrv.InvalidArgument("review", "has %d bytes, but can have at most %d", n, MaxTextBytes)
	}
	d, err := Get(tx, cmd.DecisionId)
	if err != nil {
		return nil, asCommandError(err)
	}
	before, after := d.State, metasrvpb.DecisionState_DECISION_STATE_REJECTED
	if cmd.Approve {
		after = metasrvpb.DecisionState_DECISION_STATE_ADMITTED
	}
	switch {
	case before == after && d.Reviewer != "":
		return &storagepb.RecordDecisionsResult{Decisions: []*metasrvpb.Decision{d}}, nil
	case d.AwaitsAcceptance && !cmd.Approve: // can still be rejected: execution has not begun
	case before == metasrvpb.DecisionState_DECISION_STATE_RUNNING:
		return nil, metasrv.ErrDecisionEnded.With("decision %d is being executed%s", d.DecisionId, cancelHint(d))
	case HasEnded(before):
		return nil, metasrv.ErrDecisionEnded.With("decision %d can't be reviewed any more, because it %s", d.DecisionId, outcomeTexts[before])
	case before == after:
		return nil, metasrv.ErrDecisionEnded.With("decision %d needs no approval: it is executed as soon as the limits allow it", d.DecisionId)
	case cmd.Approve && d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION && tx.ClusterVersion() < SplitsVersion:
		return nil, metasrv.InvalidArgument("approve", "is true, but metasrv can't split regions itself. "+
			"Spread the rows over more tables or partitions, then reject decision %d", d.DecisionId)
	}
	if !cmd.Approve {
		d.EndedAtMs, d.AwaitsAcceptance = cmd.WallTimeMs, false
	}
	d.State, d.Reviewer, d.Review, d.Note = after, cmd.Reviewer, cmd.Review, ""
	putDecision(tx, before, d)
	return &storagepb.RecordDecisionsResult{Decisions: []*metasrvpb.Decision{d}}, nil
}

// cancelHint returns a hint on how to stop the execution of a decision.
func cancelHint(d *metasrvpb.Decision) string {
	if d.ProcedureId == 0 {
		return ""
	}
	return fmt.Sprintf(" by procedure %d. To stop it: metactl procedure cancel %d", d.ProcedureId, d.ProcedureId)
}

// outcomeTexts describes each final state, for error messages.
var outcomeTexts = map[metasrvpb.DecisionState]string{
	metasrvpb.DecisionState_DECISION_STATE_DONE:     "was executed",
	metasrvpb.DecisionState_DECISION_STATE_FAILED:   "has failed",
	metasrvpb.DecisionState_DECISION_STATE_REJECTED: "was rejected",
	metasrvpb.DecisionState_DECISION_STATE_EXPIRED:  "has expired",
}

// asCommandError converts err to a *metasrv.Error, which fails only the current command. An applier
// that returns any other error type stops the member.
func asCommandError(err error) error {
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		return e
	}
	return metasrv.ErrInternal.With("%v", err)
}
