package autoadmin

import (
	"context"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/load"
)

// A policy is judged by the last mostRemembered decisions, unless they are older than remembered.
const (
	remembered     = 7 * 24 * time.Hour
	mostRemembered = 1000
)

// judge records the measured effects of decisions, and sets a policy back if they call for it.
func (l *Loop) judge(ctx context.Context, m *moment) error {
	due, policy, why, err := l.measure(m, decision.Latest(m.view, decision.Filter{State: metasrvpb.DecisionState_DECISION_STATE_DONE}, 0))
	if err != nil {
		return err
	}
	if _, err := l.record(ctx, due...); err != nil || why == "" {
		return err
	}
	return l.setBack(ctx, m, policy, why)
}

// measure adds the measured effect to decisions that have ended some time ago, and returns them.
// Unless why is "", the decisions of a policy don't do what they promise. latest has the decisions,
// the latest first. A new metasrv leader measures nothing until it knows the mean load of a
// load.Window.
func (b *balancer) measure(m *moment, latest decisions) (due []*metasrvpb.Decision, policy metasrvpb.SchedulerPolicy, why string, err error) {
	for _, p := range m.Policies {
		if _, seen := b.auto[p.Policy]; p.Mode != metasrvpb.PolicyMode_POLICY_MODE_AUTO {
			delete(b.auto, p.Policy)
		} else if !seen {
			b.auto[p.Policy] = m.now
		}
	}
	if m.now.Sub(b.began) < load.Window*time.Second || m.now.Sub(b.measured) < measurePeriod {
		return nil, 0, "", nil
	}
	b.measured = m.now
	b.noise.follow(m.now, m.nodes)
	var last []*metasrvpb.Decision
	for d, err := range latest {
		if err != nil {
			return nil, 0, "", err
		}
		if m.now.Sub(time.UnixMilli(d.DecidedAtMs)) > remembered || len(last) == mostRemembered {
			break
		}
		if d.State != metasrvpb.DecisionState_DECISION_STATE_DONE || !isChange(d) {
			continue
		}
		last = append(last, d)
		since := m.now.Sub(time.UnixMilli(d.EndedAtMs))
		if d.Measured != nil || since < measureAfter || since > measureUntil {
			continue
		}
		if from, to := m.position(d.FromNodeId), m.position(d.ToNodeId); from >= 0 && to >= 0 {
			d.Measured = balanceOf(m.nodes, from, to)
			due = append(due, d)
		}
	}
	for _, policy := range policies {
		if since, auto := b.auto[policy]; auto && len(due) > 0 {
			if why := disappointing(policy, last, since, b.noise.visible()); why != "" {
				return due, policy, why, nil
			}
		}
	}
	return due, 0, "", nil
}
