package autoadmin

import (
	"context"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/load"
)

// remembered is how old the decisions are that a policy is judged by.
const remembered = 7 * 24 * time.Hour

// measure adds the measured effect to decisions that have ended some time ago. It sets policies
// back whose decisions don't do what they promise. A new metasrv leader measures nothing until it
// knows the mean load of a load.Window.
func (l *Loop) measure(ctx context.Context, m *moment) error {
	for _, p := range m.Policies {
		if _, seen := l.auto[p.Policy]; p.Mode != metasrvpb.PolicyMode_POLICY_MODE_AUTO {
			delete(l.auto, p.Policy)
		} else if !seen {
			l.auto[p.Policy] = m.now
		}
	}
	if m.now.Sub(l.began) < load.Window*time.Second || m.now.Sub(l.measured) < measurePeriod {
		return nil
	}
	l.measured = m.now
	var last, due []*metasrvpb.Decision
	for d, err := range decision.Latest(m.view, decision.Filter{State: metasrvpb.DecisionState_DECISION_STATE_DONE}, 0) {
		if err != nil {
			return err
		}
		if m.now.Sub(time.UnixMilli(d.DecidedAtMs)) > remembered {
			break
		}
		last = append(last, d)
		since := m.now.Sub(time.UnixMilli(d.EndedAtMs))
		if d.Measured != nil || since < measureAfter || since > measureUntil || !isChange(d) {
			continue
		}
		if from, to := m.position(d.FromNodeId), m.position(d.ToNodeId); from >= 0 && to >= 0 {
			d.Measured = balanceOf(m.nodes, from, to)
			due = append(due, d)
		}
	}
	if len(due) == 0 {
		return nil
	}
	if _, err := l.record(ctx, due...); err != nil {
		return err
	}
	for policy, since := range l.auto {
		if why := disappointing(policy, last, since); why != "" {
			return l.setBack(ctx, m, policy, why)
		}
	}
	return nil
}

// position returns the position of a live node, or -1.
func (m *moment) position(node uint64) int {
	for i, n := range m.nodes {
		if n.ID == node && n.Live {
			return i
		}
	}
	return -1
}
