package capacity

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

const (
	stateProposed = metasrvpb.DecisionState_DECISION_STATE_PROPOSED
	stateAdmitted = metasrvpb.DecisionState_DECISION_STATE_ADMITTED
	stateRunning  = metasrvpb.DecisionState_DECISION_STATE_RUNNING
	stateDone     = metasrvpb.DecisionState_DECISION_STATE_DONE
	stateFailed   = metasrvpb.DecisionState_DECISION_STATE_FAILED
	stateRejected = metasrvpb.DecisionState_DECISION_STATE_REJECTED
	stateExpired  = metasrvpb.DecisionState_DECISION_STATE_EXPIRED
)

// ApplyProgressReport applies the platform's progress report r to d, and reports whether d changed.
// It returns ErrDecisionEnded if d has already finished, and ErrDecisionNotAdmitted if d awaits
// approval. It doesn't check that the advice is still valid; see Loop.Confirm.
func ApplyProgressReport(d *metasrvpb.Decision, r *metasrvpb.ReportDecisionRequest, now time.Time) (changed bool, err error) {
	if n := len(r.GetReporter()); n == 0 || n > decision.MaxTextBytes {
		return false, metasrv.InvalidArgument("reporter", "has %d bytes, but must have 1 to %d: name who reports", n, decision.MaxTextBytes)
	}
	if n := len(r.GetReason()); n > decision.MaxTextBytes {
		return false, metasrv.InvalidArgument("reason", "has %d bytes, but can have at most %d", n, decision.MaxTextBytes)
	}
	after, known := map[metasrvpb.DecisionOutcome]metasrvpb.DecisionState{
		metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED: stateRunning,
		metasrvpb.DecisionOutcome_DECISION_OUTCOME_DONE:     stateDone,
		metasrvpb.DecisionOutcome_DECISION_OUTCOME_REFUSED:  stateRejected,
	}[r.GetOutcome()]
	switch {
	case !known:
		return false, metasrv.InvalidArgument("outcome", "is %d; it can be accepted (1), done (2) or refused (3)", r.GetOutcome())
	case d.Policy != metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY:
		return false, metasrv.InvalidArgument("decision_id", "is %d, but metasrv executes that decision itself", d.DecisionId)
	case d.State == after && !d.AwaitsAcceptance:
		return false, nil
	case decision.HasEnded(d.State):
		return false, metasrv.ErrDecisionEnded.With("decision %d must not be executed any more: its state is %s%s", d.DecisionId, d.State, parenthesize(d.Note))
	case d.State == stateProposed:
		return false, metasrv.ErrDecisionNotAdmitted.With("decision %d waits for a person: metactl decision approve %d", d.DecisionId, d.DecisionId)
	}
	d.State, d.Note, d.AwaitsAcceptance = after, "", false
	if d.StartedAtMs == 0 && after != stateRejected {
		d.StartedAtMs = now.UnixMilli()
	}
	if decision.HasEnded(after) {
		d.EndedAtMs = now.UnixMilli()
	}
	if after == stateRejected {
		d.Note = fmt.Sprintf("%s refused: %s", r.GetReporter(), r.GetReason())
	}
	return true, nil
}

func parenthesize(note string) string {
	if note == "" {
		return ""
	}
	return " (" + note + ")"
}

// isWithdrawable reports whether d is open and not yet accepted by the platform.
func isWithdrawable(d *metasrvpb.Decision) bool {
	return d.State == stateProposed || d.State == stateAdmitted || d.State == stateRunning && d.AwaitsAcceptance
}
