package autoadmin

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/moves"
)

// recordDecisions persists new and updated decisions, and returns the stored versions in the same
// order. A returned id of 0 means that the decision was rejected: it was modified concurrently, or
// too many decisions are open.
func (l *Loop) recordDecisions(ctx context.Context, decisions ...*metasrvpb.Decision) ([]*metasrvpb.Decision, error) {
	if len(decisions) == 0 {
		return nil, nil
	}
	result, err := l.Node.Propose(ctx, state.Proposal{
		Kind:    storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS,
		Payload: &storagepb.RecordDecisions{Decisions: decisions}, PlannedTerm: l.Number,
	})
	if err != nil {
		return nil, err
	}
	var stored storagepb.RecordDecisionsResult
	if err := result.Decode(&stored); err != nil {
		return nil, err
	}
	return stored.Decisions, nil
}

// expireDecision marks a decision as EXPIRED without executing it.
func (l *Loop) expireDecision(ctx context.Context, d *metasrvpb.Decision, why string) error {
	d.State, d.Note, d.EndedAtMs = metasrvpb.DecisionState_DECISION_STATE_EXPIRED, why, time.Now().UnixMilli()
	if _, err := l.recordDecisions(ctx, d); err != nil {
		return err
	}
	l.metrics.countDecision(d.Policy, outcomeExpired)
	l.Log.Info("a decision was not executed", "decision", d.DecisionId, "region_id", d.RegionId, "reason", why)
	return nil
}

// startDecision creates the procedure that executes the ADMITTED decision d. It expires d if the
// move violates a placement constraint. It returns moves.ErrCopyLimitReached if too many replica
// copies are running.
func (l *Loop) startDecision(ctx context.Context, d *metasrvpb.Decision) error {
	err := l.moves.Execute(ctx, d)
	switch {
	case err == nil:
		l.metrics.countDecision(d.Policy, outcomeStarted)
		l.Log.Info("a region moves because of its load", "decision", d.DecisionId, "region_id", d.RegionId,
			"from_node_id", d.FromNodeId, "to_node_id", d.ToNodeId, "reason", d.Reason)
		return nil
	case errors.Is(err, moves.ErrCopyLimitReached), !moves.IsRefusal(err), errors.Is(err, metasrv.ErrProcedureConflict):
		return err // the next round tries again
	}
	return l.expireDecision(ctx, d, err.Error())
}

// downgradePolicy switches policy from "auto" to "advise" mode, in which its decisions need an
// operator's approval.
func (l *Loop) downgradePolicy(ctx context.Context, m *roundState, policy metasrvpb.SchedulerPolicy, why string) error {
	err := l.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, m.DowngradeCommand(m.view, policy, why))
	if err == nil {
		l.Log.Warn("a policy of the scheduler only advises now", "policy", policyName(policy), "reason", why)
	}
	return err
}
