package autoadmin

import (
	"context"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/load"
)

// The evaluation of a policy reads at most maxDecisions decisions, none older than maxDecisionAge.
const (
	maxDecisionAge = 7 * 24 * time.Hour
	maxDecisions   = 1000
)

// evaluatePolicies records the measured effects of decisions. It switches a policy to "advise" mode
// if its decisions improve the balance too little.
func (l *Loop) evaluatePolicies(ctx context.Context, m *roundState) error {
	due, policy, why, err := l.measureEffects(m, decision.Latest(m.view, decision.Filter{State: metasrvpb.DecisionState_DECISION_STATE_DONE}, 0))
	if err != nil {
		return err
	}
	if _, err := l.recordDecisions(ctx, due...); err != nil || why == "" {
		return err
	}
	return l.downgradePolicy(ctx, m, policy, why)
}

// measureEffects sets Measured on the decisions that finished at least minMeasureDelay ago, and
// returns them. It also returns a policy to downgrade and the reason, which is "" if there is none.
// A new metasrv leader measures nothing during its first load.Window.
func (b *balancer) measureEffects(m *roundState, latest decisionSeq) (due []*metasrvpb.Decision, policy metasrvpb.SchedulerPolicy, why string, err error) {
	for _, p := range m.Policies {
		if _, seen := b.autoSince[p.Policy]; p.Mode != metasrvpb.PolicyMode_POLICY_MODE_AUTO {
			delete(b.autoSince, p.Policy)
		} else if !seen {
			b.autoSince[p.Policy] = m.now
		}
	}
	if m.now.Sub(b.termStart) < load.Window*time.Second || m.now.Sub(b.measuredAt) < measurePeriod {
		return nil, 0, "", nil
	}
	b.measuredAt = m.now
	b.noise.update(m.now, m.nodes)
	var last []*metasrvpb.Decision
	for d, err := range latest {
		if err != nil {
			return nil, 0, "", err
		}
		if m.now.Sub(time.UnixMilli(d.DecidedAtMs)) > maxDecisionAge || len(last) == maxDecisions {
			break
		}
		if d.State != metasrvpb.DecisionState_DECISION_STATE_DONE || !isMoveOrTransfer(d) {
			continue
		}
		last = append(last, d)
		since := m.now.Sub(time.UnixMilli(d.EndedAtMs))
		if d.Measured != nil || since < minMeasureDelay || since > maxMeasureDelay {
			continue
		}
		if from, to := m.liveNodeIndex(d.FromNodeId), m.liveNodeIndex(d.ToNodeId); from >= 0 && to >= 0 {
			d.Measured = utilisationStats(m.nodes, from, to)
			due = append(due, d)
		}
	}
	for _, policy := range policies {
		if since, auto := b.autoSince[policy]; auto && len(due) > 0 {
			if why := downgradeReason(policy, last, since, b.noise.threshold()); why != "" {
				return due, policy, why, nil
			}
		}
	}
	return due, 0, "", nil
}
