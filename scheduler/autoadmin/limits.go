package autoadmin

import (
	"fmt"
	"iter"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/copies"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// admissionLimits decides whether a move or leader transfer may start now.
type admissionLimits struct {
	decision.Settings
	now time.Time
	// haltReason is the reason why all scheduling is suspended, or "".
	haltReason string
	// budget counts all running replica copies, including drains and repairs.
	budget *copies.Budget
	// rejoinedAt maps each node to the time when it last rejoined after an outage or restart.
	rejoinedAt map[metasrv.NodeID]time.Time
	// procedureByRegion maps each region that is being changed to the id of the running procedure.
	procedureByRegion map[metasrv.RegionID]uint64
	// isUnopened reports whether a node has not opened its replica of a region. It may be nil.
	isUnopened func(region metasrv.RegionID, node uint64) bool
	// lastChanges records when each region was last changed, for cooldowns.
	lastChanges changeTimesByRegion
	// backoffs contains the regions whose last decision failed or was rejected.
	backoffs map[metasrv.RegionID]regionBackoff
	// splitBackoffs contains the splits and merges that have recently failed or were rejected.
	// Their backoffs may have ended.
	splitBackoffs map[splitAttempt]splitBackoff
}

// regionBackoff temporarily blocks changes to a region after a failed or rejected decision.
type regionBackoff struct {
	until    time.Time
	rejected bool
	// urgentUntil is when the backoff expires for urgent changes, which fix full disks or placement
	// violations. Failed or rejected load balancing decisions extend only until, not urgentUntil.
	urgentUntil time.Time
}

// isActive reports whether the backoff still blocks a change of the given urgency.
func (s regionBackoff) isActive(now time.Time, urgent bool) bool {
	return now.Before(s.urgentUntil) || !urgent && now.Before(s.until)
}

// reason describes the backoff for operators.
func (s regionBackoff) reason(region metasrv.RegionID) string {
	if s.rejected {
		return fmt.Sprintf("a person has rejected or cancelled the last change of region %s, and the next one may begin at %s", region, formatDate(s.until))
	}
	return fmt.Sprintf("the last change of region %s failed, and the next one may begin at %s", region, formatDate(s.until))
}

// waitReason returns why d can't start now, or "". The text stays identical while the cause
// persists. The copy budget is not checked. Set urgent if d relieves a full disk or fixes a
// placement violation.
func (l *admissionLimits) waitReason(d *metasrvpb.Decision, urgent bool) string {
	region := metasrv.RegionID(d.RegionId)
	moves := d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA
	last := l.lastChanges[region]
	hasCooldown := d.Policy == metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE
	switch {
	case l.haltReason != "":
		return l.haltReason
	case l.PauseReason(l.now) != "":
		return l.PauseReason(l.now)
	case l.TimeUntilNextWindow(l.now) > 0 && !urgent:
		return fmt.Sprintf("the next time window for changes begins at %s", formatDate(l.now.Add(l.TimeUntilNextWindow(l.now))))
	case l.procedureByRegion[region] != 0:
		return fmt.Sprintf("procedure %d is changing region %s", l.procedureByRegion[region], region)
	case !moves && l.isUnopened != nil && l.isUnopened(region, d.ToNodeId):
		return fmt.Sprintf("node %d has not opened its replica of region %s", d.ToNodeId, region)
	case hasCooldown && moves && l.now.Sub(last.movedAt) < l.MoveCooldown():
		return fmt.Sprintf("region %s rests until %s, because a replica has moved", region, formatTime(last.movedAt.Add(l.MoveCooldown())))
	case hasCooldown && !moves && l.now.Sub(last.leaderChangedAt) < l.LeaderCooldown() && l.rejoinedAt[metasrv.NodeID(d.ToNodeId)].Unix() < last.leaderChangedAt.Unix():
		return fmt.Sprintf("the leader of region %s rests until %s, because it has changed", region, formatTime(last.leaderChangedAt.Add(l.LeaderCooldown())))
	case l.backoffs[region].isActive(l.now, urgent):
		return l.backoffs[region].reason(region)
	}
	return ""
}

// tryStart returns why p has to wait, or "" if it may start. A replica move that may start is
// charged to the copy budget.
func (l *admissionLimits) tryStart(p proposal) (waits string) {
	d := p.decision
	if why := l.waitReason(d, p.urgent); why != "" || d.Kind != metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA {
		return why
	}
	if why := l.budget.WaitReason(p.source, metasrv.NodeID(d.ToNodeId)); why != "" {
		return why
	}
	l.budget.AddCopy(p.source, metasrv.NodeID(d.ToNodeId), p.size)
	return ""
}

func formatTime(at time.Time) string { return at.UTC().Format("15:04 UTC") }

func formatDate(at time.Time) string { return at.UTC().Format("15:04 UTC on 2006-01-02") }

// decisionSeq is an iterator over decisions, newest first.
type decisionSeq = iter.Seq2[*metasrvpb.Decision, error]

// buildLimits builds the admission limits from the settings, the running procedures and the recent
// decisions.
func (b *balancer) buildLimits(m *roundState, budget *copies.Budget, latest decisionSeq) (*admissionLimits, error) {
	lim := &admissionLimits{
		Settings: m.Settings, now: m.now, haltReason: m.haltReason, budget: budget, lastChanges: b.lastChanges, splitBackoffs: map[splitAttempt]splitBackoff{},
		rejoinedAt: map[metasrv.NodeID]time.Time{}, procedureByRegion: map[metasrv.RegionID]uint64{}, backoffs: map[metasrv.RegionID]regionBackoff{},
	}
	for id, p := range b.availability {
		lim.rejoinedAt[id] = p.rejoinedAt
	}
	for _, r := range m.procedures {
		lim.procedureByRegion[metasrv.RegionID(r.Spec.RegionId)] = r.Id
		for _, id := range replacedAndNewRegions(r) {
			lim.procedureByRegion[metasrv.RegionID(id)] = r.Id
		}
	}
	// A failure is a region's most recent failed decision and the resulting backoff.
	type failure struct {
		last  *metasrvpb.Decision
		delay time.Duration
	}
	failures, succeeded := map[uint64]failure{}, map[uint64]bool{}
	oldest := m.now.Add(-max(m.MoveCooldown(), m.LeaderCooldown()) - approvalTTL).UnixMilli()
	for d, err := range latest {
		if err != nil {
			return nil, err
		}
		if d.DecidedAtMs < oldest {
			break
		}
		switch {
		case isFutureTimestamp(d.EndedAtMs, m.now):
		case isRepartition(d) && d.State == metasrvpb.DecisionState_DECISION_STATE_DONE:
			b.recordRepartition(m.now, metasrv.RegionID(d.RegionId).Table(), d.EndedAtMs)
		case isRepartition(d):
			lim.addSplitOutcome(d)
		case !isMoveOrTransfer(d):
		case d.State == metasrvpb.DecisionState_DECISION_STATE_DONE:
			lim.lastChanges.add(m.now, d.RegionId, decisionChangeKind(d), d.EndedAtMs)
			b.departures.add(d)
			succeeded[d.RegionId] = true
		case d.State == metasrvpb.DecisionState_DECISION_STATE_FAILED && !succeeded[d.RegionId]:
			f, again := failures[d.RegionId]
			if !again {
				f.last = d
			}
			f.delay = min(max(minRetryBackoff, 2*f.delay), maxRetryBackoff)
			failures[d.RegionId] = f
			lim.backOff(f.last, f.delay)
		case d.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED:
			lim.backOff(d, rejectionBackoff)
		}
	}
	return lim, nil
}

// backOff blocks changes to d's region for the given duration, counted from when d finished.
func (l *admissionLimits) backOff(d *metasrvpb.Decision, delay time.Duration) {
	id, until := metasrv.RegionID(d.RegionId), time.UnixMilli(d.EndedAtMs).Add(delay)
	if !until.After(l.now) {
		return
	}
	s := l.backoffs[id]
	if until.After(s.until) {
		s.until, s.rejected = until, d.State == metasrvpb.DecisionState_DECISION_STATE_REJECTED
	}
	if d.Policy != metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE && until.After(s.urgentUntil) {
		s.urgentUntil = until
	}
	l.backoffs[id] = s
}
