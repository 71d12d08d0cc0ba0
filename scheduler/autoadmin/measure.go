package autoadmin

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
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
		if p.Mode != metasrvpb.PolicyMode_POLICY_MODE_AUTO {
			delete(b.trackRecords, p.Policy)
		} else if b.trackRecords[p.Policy] == nil {
			b.trackRecords[p.Policy] = &trackRecord{measuredAtMs: m.now.UnixMilli()}
		}
	}
	if m.now.Sub(b.termStart) < load.Window*time.Second || m.now.Sub(b.measuredAt) < measurePeriod {
		return nil, 0, "", nil
	}
	b.measuredAt = m.now
	b.sampleNoise(m)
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
	b.judgeDecisions(m, due, last)
	for _, policy := range policies {
		if r := b.trackRecords[policy]; r != nil && r.downgradeReason() != "" {
			return due, policy, r.downgradeReason(), nil
		}
	}
	return due, 0, "", nil
}

// baseline holds the readings of a decision's nodes at the time of the decision.
type baseline struct {
	decision *metasrvpb.Decision
	from, to nodeReading
	// lastOpenAt is when the decision was last seen unfinished.
	lastOpenAt time.Time
}

// recordBaselines reads the nodes of the load-driven decisions that start now.
func (b *balancer) recordBaselines(m *roundState, accepted []*metasrvpb.Decision) {
	read := b.nodeReader(m)
	for _, d := range accepted {
		if d.State == metasrvpb.DecisionState_DECISION_STATE_ADMITTED && isLoadDriven(d) {
			b.baselines[metasrv.RegionID(d.RegionId)] = &baseline{decision: d, from: read(d.FromNodeId), to: read(d.ToNodeId), lastOpenAt: m.now}
		}
	}
}

// judgeDecisions adds the due decisions to the track records, and drops obsolete baselines.
func (b *balancer) judgeDecisions(m *roundState, due, done []*metasrvpb.Decision) {
	read := b.nodeReader(m)
	for _, d := range due {
		before, record := b.baselines[metasrv.RegionID(d.RegionId)], b.trackRecords[d.Policy]
		if before == nil || before.decision.DecidedAtMs != d.DecidedAtMs || record == nil {
			continue
		}
		from := nodeEffect{before.from, read(d.FromNodeId), promisedChange(d, done, d.FromNodeId)}
		to := nodeEffect{before.to, read(d.ToNodeId), promisedChange(d, done, d.ToNodeId)}
		if ratio, ok := gainRatio(from, to, b.noise.threshold()); ok {
			record.add(m.now, d, ratio)
		}
	}
	for id, before := range b.baselines {
		if m.open[id] != nil {
			before.lastOpenAt = m.now
		} else if m.now.Sub(before.lastOpenAt).Abs() > maxMeasureDelay {
			delete(b.baselines, id)
		}
	}
}

// sampleNoise updates the noise from the nodes that no recent decision has changed. Otherwise
// ineffective decisions would count as noise, and escape evaluation.
func (b *balancer) sampleNoise(m *roundState) {
	readings := make(map[uint64]nodeReading, len(m.nodes))
	for i, n := range m.nodes {
		readings[n.ID] = b.readNode(m, i)
	}
	for _, before := range b.baselines {
		delete(readings, before.decision.FromNodeId)
		delete(readings, before.decision.ToNodeId)
	}
	b.noise.update(m.now, readings)
}
